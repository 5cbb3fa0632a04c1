"""The part of `picluster up` that delivers mounted folders."""
