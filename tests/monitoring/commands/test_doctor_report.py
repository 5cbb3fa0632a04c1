"""No secret of a full inventory reaches the report, even if every daemon has logged them all."""

import json
from contextlib import chdir
from urllib.parse import quote

import pytest

from picluster.cli.main import main
from picluster.controller.commands.up import backup_secrets, volume_key
from picluster.core.conditions.cluster import conditions
from picluster.inventory.files import read_inventory
from picluster.monitoring.commands.doctor_report import report_text
from picluster.monitoring.doctor.evidence import Evidence, ExaminedNode
from picluster.monitoring.doctor.secret_checks import PASSING
from picluster.provision.secrets import open_secrets
from picluster.sites.commands.site_certificates import prepare_certificates
from tests.dashboard import example
from tests.provision.example_nodes import TRIXIE

MORE = """
[backup]
to = "pi3"
[sites]
address = "web"
[sites."photos.home"]
service = "photos"
[services.old]
image = "docker.io/library/redis:7"
run = "everywhere"
command = ["--requirepass", "in-a-command"]
environment = { API_TOKEN = "in-the-inventory" }
"""
COMPOSE = 'services:\n  photos:\n    image: nginx:1\n    ports: ["81:80"]\n    env_file: .env\n    volumes: [./a:/data]\n'
BY_HAND = {
    "power/pi1": ("pl4g\n", "pl4g"),
    "registries": ("# mine\nghcr.io anna t0ken\n", "t0ken"),
    "example.org.env": ('ZONE=a\nCF_DNS_API_TOKEN="c f/7&é"  # mine\n', "c f/7&é"),
}


@pytest.fixture(scope="module")
def inventory_path(tmp_path_factory):
    place = tmp_path_factory.mktemp("desk")
    (place / "photos").mkdir()
    (place / "photos/compose.yml").write_text(COMPOSE)
    (place / "photos/.env").write_text("DB_PASSWORD=hunter2\nDB_URL=postgres://photos:in-a-url@db/photos\n")
    (place / "hook").write_text("https://hooks.example/in-a-webhook-path\nbearer-of-the-hook\n")
    with chdir(place):
        for line in (
            "new home --yes --no-look --nodes 3 --subnet 192.0.2.0/24 --address web=192.0.2.200",
            "services add pihole --yes --set address=192.0.2.53",
            "services add ./photos --yes --set address=192.0.2.60",
            "notify add webhook --secret-file hook --no-up",
            "notify add --yes --no-up",
        ):
            assert main(line.split()) == 0, line
    path = place / "home.toml"
    path.write_text(path.read_text() + MORE)
    inventory, secrets = read_inventory(path), open_secrets(path)
    prepare_certificates(path, inventory, print)
    backup_secrets(inventory, path, secrets)
    volume_key(secrets, inventory)
    for name, (content, _) in BY_HAND.items():
        (secrets.directory / name).parent.mkdir(exist_ok=True)
        (secrets.directory / name).write_text(content, encoding="utf-16" if name == "registries" else "utf-8")
    return path


def report(path, log=(), snapshot=None):
    evidence = Evidence([ExaminedNode("pi1", TRIXIE, snapshot=snapshot)], read_inventory(path))
    return report_text(path, evidence, [], {"Log of pi1": [f"failed with {line} again" for line in log]})


def test_no_secret_is_in_it(inventory_path):
    folder = inventory_path.with_suffix(".secrets")
    files = [file for file in folder.rglob("*") if file.is_file() and file.name not in PASSING and file.suffix != ".pub"]
    assert {"cluster.key", "controller", "notify.json", "volumes.pem", "password"} <= {file.name for file in files}
    lines = [line.strip() for file in files for line in file.read_text(errors="ignore").splitlines()]
    topic = json.loads((folder / "notify.json").read_text())["receivers"][1]["url"].rpartition("/")[2]
    values = [value for _, value in BY_HAND.values()]
    values += ["hunter2", "in-a-url", "in-a-command", "in-the-inventory", "in-a-webhook-path", "bearer-of-the-hook", topic]
    secrets = [
        *(line for line in lines if len(line) > 11 and line.isprintable()),
        *values,
        *(quote(value, "") for value in values),
    ]
    text = report(inventory_path, secrets)
    assert [secret for secret in secrets if secret in text] == []
    assert text.count("failed with ") == len(secrets)


def test_it_has_versions_boards_services_and_conditions(inventory_path):
    snapshot = example.SILENT
    text = report(inventory_path, snapshot=snapshot)
    assert f"pi1: {TRIXIE.model}" in text
    assert "old: docker.io/library/redis:7" in text
    assert conditions(snapshot)
    assert all(f"{condition.kind.name}: " in text for condition in conditions(snapshot))
