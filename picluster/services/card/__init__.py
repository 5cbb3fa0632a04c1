"""Care for a card that is nearly full: leftovers go, the largest users are named, and commands still work."""
