"""Surveys the nodes, and carries out the plan."""
