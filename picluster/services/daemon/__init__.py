"""The executor: a small root daemon on each node that starts and stops services when this node takes or loses their
addresses."""
