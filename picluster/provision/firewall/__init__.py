"""Tests whether the nodes' own firewalls let the cluster's ports through, and derives the ufw rules that would."""
