"""The parts of `picluster recover` that ask and change nodes."""
