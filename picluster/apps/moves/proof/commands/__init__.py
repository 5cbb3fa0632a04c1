"""Takes the observations for `picluster up` and `picluster services export`."""
