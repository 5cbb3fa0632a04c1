"""Ten real apps, with images and Compose files of their makers' shape, and one story for all. `make zoo` plays it."""
