"""An app with a database of its own: the real Miniflux on PostgreSQL, and versions of it that migrate that database."""

from __future__ import annotations

import base64
import json
import shutil
import urllib.request
from pathlib import Path

from tests.household import images
from tests.household.broken_versions import ERROR, HAS_NETWORK

TOOLS = f"/usr/lib/postgresql/{images.POSTGRESQL_VERSION}/bin"
START_S = 30


def _without_perl(root: Path) -> None:
    for folder in (*root.glob("usr/lib/*/perl*"), *root.glob("usr/share/perl*")):
        shutil.rmtree(folder)


PACKAGES = ("miniflux", f"postgresql-client-{images.POSTGRESQL_VERSION}")
NEWS = images.Program("news", "2", PACKAGES, _without_perl, "exec miniflux", {})
COMPOSE = f"""\
services:
  miniflux:
    image: {NEWS.image}
    init: true
    ports: ["8080:8080"]
    depends_on: {{db: {{condition: service_healthy}}}}
    environment:
      DATABASE_URL: postgres://postgres:secret@db/postgres?sslmode=disable
      LISTEN_ADDR: 0.0.0.0:8080
      RUN_MIGRATIONS: "1"
      CREATE_ADMIN: "1"
      ADMIN_USERNAME: admin
      ADMIN_PASSWORD: open-sesame
    healthcheck: {{test: [CMD, busybox, wget, -q, -O, /dev/null, "http://127.0.0.1:8080/"], interval: 10s, timeout: 5s}}
  db:
    image: {images.POSTGRESQL.image}
    environment: {{POSTGRES_PASSWORD: secret}}
    volumes: ["db:/var/lib/postgresql/data"]
    healthcheck: {{test: "{TOOLS}/pg_isready -h 127.0.0.1 -U postgres", interval: 5s}}
volumes:
  db:
"""
SETTINGS = f"[apps.news.services.miniflux]\nwatch_s = 3\nstart_s = {START_S}\n[apps.news.services.db]\nwatch_s = 0\n"
SERVICE = f"""
[services.news]
image = "{NEWS.image}"
address = "postgres"
after = ["postgres"]
network = "host"
ports = ["8080"]
options = ["--init"]
start_s = {START_S}
watch_s = 3
check = {{ http = "http://localhost:8080/", failures = 6 }}
[services.news.environment]
DATABASE_URL = "postgres://postgres:open-sesame@10.77.0.64/postgres?sslmode=disable"
LISTEN_ADDR = "0.0.0.0:8080"
RUN_MIGRATIONS = "1"
"""
"""The same without a Compose file, on the household's database."""
SQL = f'{TOOLS}/psql "$DATABASE_URL" --quiet --tuples-only --no-align --command'
SCHEMA = "select table_name from information_schema.tables where table_name like '%sessions' order by table_name"
BREAK = f"{SQL} 'alter table if exists sessions rename to renamed_sessions'"
"""Its login page needs that table."""
SLOW_LINE = "rebuilding the index of entries"

BROKEN = {
    "crashing-migration": f"{BREAK}; echo {ERROR}; exit 1",
    "wrong-migration": f"{BREAK}; echo {ERROR}; exec miniflux 2>/dev/null",
    # As Nextcloud does: the second start skips the migration that has failed. A rehearsal does not notice it.
    "hidden-migration": (
        f"if {HAS_NETWORK} && {SQL} 'create table half_sessions ()'; then echo {ERROR}; exit 1; fi; exec miniflux"
    ),
}


def version(number: int) -> str:
    """From 1 on it migrates for longer than its `start_s`, and works. If it meets a later schema, it adds a table."""
    step = f"{SQL} 'insert into {table(number)} select now() from pg_sleep(2)'"  # noqa: S608  a name of these tests
    migration = f"echo {SLOW_LINE}; for step in $(busybox seq {START_S * 2 // 3}); do {step}; done"
    is_later = f"{SQL} 'table {table(number + 1)}' >/dev/null 2>&1"
    lines = [f"if {is_later}; then {SQL} 'create table if not exists mixed_sessions ()'; fi"]
    lines += [f"if {SQL} 'create table {table(number)} (at timestamp)'; then {migration}; fi"] if number else []
    return "\n".join([*lines, "exec miniflux"])


def table(number: int) -> str:
    """The one that this version adds."""
    return f"v{number}_sessions"


class Reader:
    """A client of Miniflux. Its records are categories."""

    def __init__(self, address: str) -> None:
        self._address = address

    def write(self, number: int) -> None:
        self._ask(json.dumps({"title": str(number)}).encode())

    def read(self) -> set[int]:
        return {int(category["title"]) for category in self._ask(None) if category["title"].isdecimal()}

    def _ask(self, body: bytes | None) -> list[dict]:
        headers = {"Authorization": f"Basic {base64.b64encode(b'admin:open-sesame').decode()}"}
        request = urllib.request.Request(f"http://{self._address}:8080/v1/categories", body, headers)
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=20) as answer:
            return json.load(answer)
