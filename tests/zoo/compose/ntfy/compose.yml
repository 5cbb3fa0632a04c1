services:
  ntfy:
    image: REGISTRY/binwiederhier/ntfy:latest
    container_name: ntfy
    command: [serve]
    init: true
    restart: unless-stopped
    environment:
      - NTFY_BASE_URL=http://ntfy.home
      - NTFY_LISTEN_HTTP=:80
      - NTFY_CACHE_FILE=/var/cache/ntfy/cache.db
      - NTFY_ATTACHMENT_CACHE_DIR=/var/cache/ntfy/attachments
      - TZ=UTC
    volumes: ["/var/cache/ntfy:/var/cache/ntfy"]
    ports: ["80:80"]
    healthcheck:
      test: [CMD-SHELL, "busybox wget -q -O - http://localhost:80/v1/health | busybox grep -q true || exit 1"]
      interval: 60s
      timeout: 10s
      retries: 3
      start_period: 40s
