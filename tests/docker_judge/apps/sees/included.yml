services:
  included:
    image: ${REGISTRY}/plain:1
    restart: unless-stopped
    networks: [front]
    command: [sh, -c, serve 80; exec idle]
