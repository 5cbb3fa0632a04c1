"""The space of volumes on a card: how their files grow and shrink (docs/guides/volumes.md)."""
