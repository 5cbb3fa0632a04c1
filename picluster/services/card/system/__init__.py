"""The programs that run as root on a full card, and the files by which daemons talk to them."""
