"""Creates and changes a cluster: a new inventory (`setup`), the plan of `up` and upgrades (`plan`), members and keys
(`cluster`). It works on all nodes in parallel, and a failed node does not stop the others.
"""
