"""Each node goes a client's way to the apps and sites of the others, since a check on their own node passes no firewall."""
