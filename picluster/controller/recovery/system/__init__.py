"""Other programs that a recovery runs: restic for the files of a lost controller, and picluster itself for new cards."""
