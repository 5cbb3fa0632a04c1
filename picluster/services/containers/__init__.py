"""Services in containers: their keys in the inventory, their images, and their Podman units."""
