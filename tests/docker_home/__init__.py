"""The usual home before picluster: one Pi with Docker, a Traefik, and four apps that call each other."""
