"""What a node serves over HTTP, read-only: a page for people, metrics for Prometheus, a health check for load balancers.

A feature (`picluster.features`): its `worker` listens, all other modules turn a `ClusterSnapshot` into text.
"""
