"""The logins and records of the nightly run."""
