"""Health checks of services, and container registries."""
