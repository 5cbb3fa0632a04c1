"""What is wrong in a cluster: the reasons that nodes report, and the one list of conditions that follows from them."""
