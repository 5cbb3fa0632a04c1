"""How snapshots get onto a card: with few writes, and without holding up other volumes."""
