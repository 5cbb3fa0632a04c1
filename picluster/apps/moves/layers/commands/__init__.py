"""The procedures that copy layers between Docker and the Pis."""
