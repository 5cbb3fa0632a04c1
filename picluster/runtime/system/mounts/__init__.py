"""The folders that a container gets."""
