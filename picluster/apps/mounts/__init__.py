"""What becomes of each mount of an app that is added: it is its own, shared with other apps, or left where it is."""
