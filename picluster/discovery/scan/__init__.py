"""What is on the network: machines found by mDNS and ARP, matched with an inventory. Pure."""
