"""`picluster run`, `ssh` and `forget-host`, and the SSH session that other commands use."""
