"""Many nodes in parallel over SSH: sessions, commands, prompts, progress."""
