"""The program that builds on a node. The controller sends it along, so it needs only Podman and Python."""
