"""`picluster recover`: what is left of a cluster, what can be made of it, and how that is told."""
