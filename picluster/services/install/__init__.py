"""What `picluster up` installs for services: packages, files, units, and the executor."""
