"""An app for tests and benchmarks: the real Miniflux with PostgreSQL, from a Compose file of the makers' shape."""

from tests.household import images

MINIFLUX = images.Program("miniflux", "2", ("miniflux",), lambda _root: None, "exec miniflux", {})
PROGRAMS = (images.POSTGRESQL, MINIFLUX)
TOOLS = f"/usr/lib/postgresql/{images.POSTGRESQL_VERSION}/bin"
COMPOSE = f"""\
services:
  miniflux:
    image: {MINIFLUX.image}
    entrypoint: [/bin/sh, -c, 'test "$$0" = ''${{DB_PASSWORD}}\\"'' && exec miniflux']
    command: ['${{DB_PASSWORD}}\\"']
    ports: ["80:8080"]
    depends_on: {{db: {{condition: service_healthy}}}}
    environment:
      - DATABASE_URL=postgres://postgres:${{DB_PASSWORD}}@db/postgres?sslmode=disable
      - LISTEN_ADDR=0.0.0.0:8080
      - RUN_MIGRATIONS=1
      - CREATE_ADMIN=1
      - ADMIN_USERNAME=admin
      - ADMIN_PASSWORD=open-sesame
      - MAINTENANCE_MESSAGE=${{MESSAGE}}
    healthcheck: {{test: [CMD, /usr/bin/miniflux, -healthcheck, auto], interval: 5s}}
  db:
    image: {images.POSTGRESQL.image}
    environment: {{POSTGRES_PASSWORD: "${{DB_PASSWORD}}"}}
    volumes: ["db:/var/lib/postgresql/data"]
    healthcheck: {{test: "{TOOLS}/pg_isready -h 127.0.0.1 -U postgres", interval: 5s}}
volumes:
  db:
"""
PASSWORD = "s3cret-of-the-database"
