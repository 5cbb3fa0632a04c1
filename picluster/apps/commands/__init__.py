"""`picluster services`, and those of its commands that add and remove apps."""
