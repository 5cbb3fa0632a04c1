"""What the verbs that update services share."""
