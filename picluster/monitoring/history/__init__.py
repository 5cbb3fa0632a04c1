"""The history of a cluster, from the journals of its nodes: events, takeovers, holders, availability."""
