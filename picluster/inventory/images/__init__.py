"""What picluster knows of container images, as data."""
