"""A home with a marked value in each place through which `.env` and `environment` reach a container."""

from picluster.inventory.files import read_for_nodes
from tests.controller.keys.home import Edition, Home

MARK = "m4rked"
INVENTORY = f"""[cluster]
name = "home"
[nodes]
pi1.address = "192.168.1.21"
pi2.address = "192.168.1.22"
pi3.address = "192.168.1.23"
[addresses.web]
address = "192.168.1.200"
candidates = ["pi1", "pi2"]

[services.box]
image = "example/box:1"
address = "web"
options = ["-e", "APART={MARK}-apart", "--env=JOINED={MARK}-joined", "-eSHORT={MARK}-short", "--env", "TWICE={MARK}-later"]
[services.box.environment]  # a comment stays
TWICE = "{MARK}-earlier"
EMPTY = ""
LINES = '''{MARK}-first
 second '''

[apps.notes]
compose = "notes/compose.yml"
address = "192.168.1.204"
nodes = ["pi1", "pi2"]
services.db.environment.OVERRIDE = "{MARK}-override"
"""
COMPOSE = """services:
  web:
    image: example/notes:${TAG}
    ports: ["8000:80"]
    volumes: ["./data:/data", "./.env:/app/.env:ro"]
    env_file: more.env
    environment: {PLAIN: written, FILLED: "x${NEO4J_AUTH}", DB_PASSWORD: "${DB_PASSWORD}", BARE: }
    entrypoint: [start, "${CLAIM}"]
    command: serve --as ${NEO4J_AUTH}
    labels: {owner: "${CLAIM}", empty: ""}
    annotations: {note: "${CLAIM}"}
    configs: [settings]
    depends_on: {db: {condition: service_healthy}}
  db:
    image: example/db:1
    command: [db, --quiet]
    healthcheck: {test: [CMD, ask, "${CLAIM}"]}
configs:
  settings: {content: "claim = ${CLAIM}"}
"""
FILES = {
    "notes/compose.yml": COMPOSE,
    "notes/.env": f"TAG=1\nNEO4J_AUTH={MARK}-a\nCLAIM={MARK}-b\nBARE={MARK}-c\nDB_PASSWORD={MARK}-d\n",
    "notes/more.env": f"SFTP_USERS={MARK}-e\n",
}


class Example:
    def __init__(self, folder):
        self.folder = folder
        self.path = folder / "home.toml"
        self.home = Home(folder, FILES, {})
        self.path.write_text(INVENTORY)
        self.nodes = self.home.set_up_fresh_cards(Edition(self.path))

    def edit(self, name, old, new):
        text = (self.folder / name).read_text()
        assert old in text
        (self.folder / name).write_text(text.replace(old, new))

    def find_service(self, name):
        return next(service for service in read_for_nodes(self.path)[0].services if service.name == name)
