"""`restart` applies no edit, so it names an app that has some. It never names one that has none."""

# ruff: noqa: F811  pytest finds the imported fixture by its name
import json
from contextlib import contextmanager

import pytest

from picluster.controller.commands.restart import name_waiting_edits
from picluster.controller.edits.guard import record_settings
from picluster.controller.edits.holdings import request_holdings
from picluster.controller.edits.outdated_copies import IfOutdated
from picluster.controller.plan.commands.local_copy import LocalFolder
from picluster.controller.plan.commands.node_material import prepare_material
from picluster.inventory.apps import builds_of
from picluster.inventory.files import read_for_nodes, read_images_beside
from picluster.inventory.loader import forget_loads
from picluster.provision.commands.ssh_session import QuietWatcher, open_session
from picluster.provision.nodes.calls import send_quietly
from picluster.services.build_source.system.context import read_source
from tests.controller.commands.test_outdated_copy import home  # noqa: F401  a fixture

pytestmark = pytest.mark.slow

APPS = "".join(
    f'[apps.{app}]\ncompose = "{app}/compose.yml"\naddress = "192.168.1.{number}"\nnodes = ["pi1", "pi2"]\n'
    for app, number in (("shop", 60), ("wiki", 61))
)
FILES = {
    "shop/compose.yml": """services:
  web:
    build: ./code
    ports: ["8080:80"]
    environment: [GREETING, MODE=plain]
    volumes: ["./site.conf:/site.conf:ro", "./pages:/pages:ro"]
    secrets: [token]
secrets: {token: {file: token}}
""",
    "shop/.env": "GREETING=hello\n",
    "shop/code/Dockerfile": "FROM scratch\nCOPY main.py /\n",
    "shop/code/main.py": "one\n",
    "shop/site.conf": "one\n",
    "shop/pages/index.html": "one\n",
    "shop/token": "one\n",
    "wiki/compose.yml": "services: {web: {image: one, ports: [80]}}\n",
}


@contextmanager
def log_in(folder):
    forget_loads()
    inventory = read_for_nodes(folder / "home.toml")[0]
    with open_session(folder / "home.toml", inventory, QuietWatcher(inventory.nodes)) as session:
        yield session


def record_as_applied(folder):
    """Leave the records that `up` leaves."""
    with log_in(folder) as session:
        inventory, text = read_for_nodes(session.path)
        [(image, build)] = builds_of(inventory).items()
        notes = {image: f"sha256:{'0' * 64}", f"{image} source": read_source(build, session.path).digest}
        (folder / "home.images.json").write_text(json.dumps(notes))
        material = prepare_material(session, inventory, text, print, dry_run=False)
        pinned = read_images_beside(str(session.path))
        local = LocalFolder(session.secrets, inventory, text, material, lambda: pinned, IfOutdated.STOP)
        answers = send_quietly(session.pool, inventory.nodes, request_holdings(), 60)
        records = {name: answer.value.applied for name, answer in answers.items()}
        record_settings(local, records, inventory.nodes, session.pool, "desk")


def edit(folder, name, old, new):
    (folder / name).write_text((folder / name).read_text().replace(old, new))


def is_named(folder, capsys):
    with log_in(folder) as session:
        name_waiting_edits(session, ["shop/web"])
    return "shop has edits" in capsys.readouterr().out


@pytest.fixture
def desk(home):
    for name, text in {**FILES, "home.toml": (home.desk / "home.toml").read_text() + APPS}.items():
        (home.desk / name).parent.mkdir(parents=True, exist_ok=True)
        (home.desk / name).write_text(text)
    record_as_applied(home.desk)
    return home.desk


def test_only_edits_of_the_app_are_named(desk, capsys):
    assert not is_named(desk, capsys)
    for name, old, new, is_waiting in [
        ("shop/.env", "hello", "bye", True),
        ("shop/compose.yml", "plain", "fancy", True),
        ("shop/compose.yml", "8080", "8081", True),
        *((f"shop/{file}", "one", "two", True) for file in ("code/main.py", "site.conf", "pages/index.html", "token")),
        ("shop/compose.yml", "services:", "# a remark\nservices:", False),
        ("shop/.env", "GREETING", "UNUSED=1\nGREETING", False),
        ("wiki/compose.yml", "one", "two", False),
    ]:
        edit(desk, name, old, new)
        assert is_named(desk, capsys) is is_waiting, (name, new)
        edit(desk, name, new, old)


def test_an_edit_that_another_computer_has_applied_does_not_wait(home, desk, capsys):
    home.update_laptop()
    for folder in (desk, home.laptop):
        edit(folder, "shop/.env", "hello", "bye")
    assert is_named(home.laptop, capsys)
    record_as_applied(desk)
    assert not is_named(home.laptop, capsys)
