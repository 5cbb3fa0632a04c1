"""What the containers of apps write outside their volumes, into their layers, which each start discards."""
