"""The cluster as one node or an observer sees it: snapshots, and what changed between them."""
