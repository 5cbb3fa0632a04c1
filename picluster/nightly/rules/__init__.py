"""The decisions of the nightly run."""
