"""What the inventory adds to the cluster's own DNS service: names, and DHCP."""
