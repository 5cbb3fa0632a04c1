"""btrfs, DRBD, the voters' records on disk, and the connections between replicators."""
