"""What `up` says and asks about blocked ports."""
