"""The kernel side of failover: addresses, ARP, the gate that ends a lease, and the sockets between agents."""
