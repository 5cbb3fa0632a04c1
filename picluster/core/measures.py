"""Units of time and size. Sizes are decimal, as on the label of a card."""

NS_PER_MS = 1_000_000
NS_PER_S = 1_000_000_000
US_PER_S = 1_000_000
DAY_S = 86_400
MEGABYTE = 1_000_000
