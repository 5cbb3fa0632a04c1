"""What `picluster up` installs for volumes: the replicator, and disks."""
