"""The verb `nightly`, and the run itself."""
