"""Network interfaces of the kernel (netlink, nftables, namespaces), and small HTTP and TCP clients and servers."""
