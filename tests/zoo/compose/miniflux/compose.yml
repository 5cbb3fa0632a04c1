services:
  miniflux:
    image: REGISTRY/miniflux/miniflux:latest
    ports: ["80:8080"]
    depends_on:
      db:
        condition: service_healthy
    environment:
      - DATABASE_URL=postgres://miniflux:open-sesame@db/miniflux?sslmode=disable
      - LISTEN_ADDR=0.0.0.0:8080
      - RUN_MIGRATIONS=1
      - CREATE_ADMIN=1
      - ADMIN_USERNAME=owner
      - ADMIN_PASSWORD=open-sesame
      - TZ=UTC
  db:
    image: REGISTRY/postgres:17
    environment:
      - POSTGRES_USER=miniflux
      - POSTGRES_PASSWORD=open-sesame
    volumes: ["miniflux-db:/var/lib/postgresql/data"]
    healthcheck:
      test: [CMD, pg_isready, -U, miniflux]
      interval: 10s
      start_period: 30s
volumes:
  miniflux-db:
