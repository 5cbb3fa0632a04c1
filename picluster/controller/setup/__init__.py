"""A new cluster: the proposed inventory, the questions, and the text that is written. Pure."""
