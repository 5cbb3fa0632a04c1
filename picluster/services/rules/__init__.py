"""When a service may run on a node, and when it has to end. Pure: the executor and the simulation share it."""
