"""The controller's side of stops, starts, maintenance and the marks of apps."""
