"""Asks the agents of other nodes over SSH, and judges the health of the cluster from their answers."""
