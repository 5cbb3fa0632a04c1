"""How the cluster is doing: `doctor` finds problems, `history` reads the past, `web` serves the status page and metrics."""
