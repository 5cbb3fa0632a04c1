"""The sentences about a cluster that every screen shows: numbers, states, moves, services."""
