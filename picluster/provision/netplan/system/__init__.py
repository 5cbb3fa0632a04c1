"""The program `picluster-netplan`. It runs with the system's Python, so it may use only the standard library."""
