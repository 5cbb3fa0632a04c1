"""mDNS on the real network: announcing agents and finding them."""
