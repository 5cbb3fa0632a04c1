"""TOML as users write it: syntax errors, the line of each key, and edits that keep comments."""
