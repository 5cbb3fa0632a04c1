"""The part of `picluster up` that builds images."""
