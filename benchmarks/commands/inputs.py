"""The sizes of the clusters, and apps that differ with the seed."""

import argparse
import random
import re
import string
from pathlib import Path
from typing import NamedTuple

COMPOSE = """services:
  web:
    image: nginx:1.{minor}
    restart: unless-stopped
    ports: ["{port}:80"]
    volumes: ["./site:/usr/share/nginx/html"]
    environment: [DATABASE_HOST=db, {variables}]
    depends_on: [db]
    networks: [default, shared]
  db:
    image: postgres:17
    restart: unless-stopped
    environment: [POSTGRES_PASSWORD={password}]
    volumes: ["data:/var/lib/postgresql/data"]
volumes:
  data:
networks:
  shared:
    external: true
"""


class Size(NamedTuple):
    pis: int
    apps: int

    def __str__(self) -> str:
        return f"{self.pis} Pis, {self.apps} {'app' if self.apps == 1 else 'apps'}"


def parse_size(text: str) -> Size:
    found = re.fullmatch(r"(\d+)x(\d+)", text)
    if not found or int(found[1]) < 3 or int(found[2]) < 1:
        raise argparse.ArgumentTypeError(f"{text!r} is no size. Give at least three Pis and one app, as in 3x10")
    return Size(int(found[1]), int(found[2]))


def draw_word(chance: random.Random) -> str:
    return "".join(chance.choices(string.ascii_lowercase, k=chance.randint(4, 10)))


def draw_app_names(chance: random.Random, count: int) -> list[str]:
    return [f"{draw_word(chance)}{number}" for number in range(count)]


def draw_variables(chance: random.Random) -> str:
    """Return the items of a YAML list."""
    return ", ".join(f"{draw_word(chance).upper()}={draw_word(chance)}" for _ in range(chance.randint(2, 8)))


def write_app(folder: Path, chance: random.Random) -> None:
    """Write a web server with PostgreSQL, on a network that all apps share."""
    (folder / "site").mkdir(parents=True)
    (folder / "site/index.html").write_text(draw_word(chance))
    values = {"minor": chance.randint(24, 29), "port": chance.randint(8000, 8999), "password": draw_word(chance)}
    (folder / "compose.yml").write_text(COMPOSE.format(variables=draw_variables(chance), **values))
