"""The address at which the house knew its Docker machine: where its ports lead, and how a Pi gives it up."""
