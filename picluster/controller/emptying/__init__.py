"""Hands what a node has for the cluster to the other nodes, before `picluster node remove` takes it out."""
