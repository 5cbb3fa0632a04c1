"""The agent's software as wheels that fit a node, which needs neither pip nor the internet."""
