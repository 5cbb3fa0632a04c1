"""Interfaces of the operating system that several packages use: files, clocks, signals, netlink, nftables, systemd, HTTP."""
