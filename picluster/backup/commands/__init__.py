"""`picluster backup`, `picluster restore`, `picluster rehearse`."""
