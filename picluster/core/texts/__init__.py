"""The sentences and tables that every screen shows. What they report is decided in `picluster.core.conditions`."""
