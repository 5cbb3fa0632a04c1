"""The programs `picluster-firewall` and `picluster-saved-rules`. They run with the system's Python, so they may use only the
standard library."""
