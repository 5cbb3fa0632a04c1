"""The program that reads logs. It is sent to nodes as text, so it works with each release there."""
