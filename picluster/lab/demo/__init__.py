"""The demo: its scripted scenes, its keys, and its report."""
