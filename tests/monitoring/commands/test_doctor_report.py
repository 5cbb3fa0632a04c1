"""Nothing private reaches the report, even if every sentence of a node has it."""

import json
import shutil
from contextlib import chdir
from dataclasses import replace
from urllib.parse import quote

import pytest

from picluster.backup.system.service_data import ServiceData
from picluster.cli.command_line import parse_line
from picluster.cli.main import main
from picluster.controller.commands.generated_secrets import load_backup_secrets, load_volume_key
from picluster.core.conditions.cluster import list_conditions
from picluster.core.conditions.reasons import Code, make_reason
from picluster.core.model.events import Event, EventKind, Severity
from picluster.errors import BackupError
from picluster.inventory.files import read_inventory
from picluster.monitoring.commands.doctor_evidence import inspect_secrets
from picluster.monitoring.commands.doctor_report import build_report_text
from picluster.monitoring.doctor.checks import GROUPS, Check, Diagnosis
from picluster.monitoring.doctor.evidence import Evidence, ExaminedNode
from picluster.monitoring.doctor.findings import bad
from picluster.monitoring.history.events import EventRecord
from picluster.monitoring.report_fields import (
    ABOUT_MACHINES,
    extract_crash_lines,
    format_report_condition,
    format_report_event,
)
from picluster.provision.secrets import list_secret_files, open_secrets
from picluster.sites.commands.site_certificates import prepare_certificates
from tests.dashboard import example
from tests.provision.example_nodes import TRIXIE

MORE = """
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
    load_backup_secrets(inventory, path, secrets)
    load_volume_key(secrets, inventory)
    for name, (content, _) in BY_HAND.items():
        (secrets.directory / name).parent.mkdir(exist_ok=True)
        (secrets.directory / name).write_text(content, encoding="utf-16" if name == "registries" else "utf-8")
    return path


PRIVATE = "log in at http://notes.home/once/Zk3vQ9xw7TtB2"
"""picluster cannot know that this is a secret."""


def report(path, sentences=(), snapshot=None, groups=GROUPS):
    findings = tuple(bad(f"failed with {line} again", line, line, "pi1") for line in sentences)
    diagnoses = [Diagnosis(Check("a check", group, "why", list), findings) for group in groups]
    evidence = Evidence([ExaminedNode("pi1", TRIXIE, snapshot=snapshot)], read_inventory(path))
    return build_report_text(path, evidence, diagnoses, {})


def entry(unit, message, **more):
    return json.dumps({"_SYSTEMD_UNIT": unit, "__REALTIME_TIMESTAMP": "1800000000000000", "MESSAGE": message, **more})


@pytest.mark.slow
def test_no_secret_is_in_it(inventory_path):
    folder = inventory_path.with_suffix(".secrets")
    files = [file for file in list_secret_files(folder) if file.suffix != ".pub"]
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
    text = report(inventory_path, [*secrets, "62 °C"], groups=["boards"])
    assert [secret for secret in secrets if secret in text] == []
    assert text.count("✗ a check node=pi1: ") == len(secrets) + 1
    assert (text.count("failed with"), "62 °C" in text) == (1, True), "the words around a gap would show what it hides"


def test_with_an_invalid_inventory_it_has_no_sentences_since_some_secrets_are_unknown(inventory_path):
    (broken := inventory_path.with_name("broken.toml")).write_text(inventory_path.read_text() + "servise = 1\n")
    findings = (bad("failed with hunter2", "", "", "pi1"),)
    evidence = Evidence([ExaminedNode("pi1", TRIXIE)], read_inventory(inventory_path))
    text = build_report_text(broken, evidence, [Diagnosis(Check("a check", "boards", "why", list), findings)], {})
    assert ("✗ a check node=pi1: omitted" in text, "failed with" in text) == (True, False)
    command, options = parse_line("doctor", ["--report"])
    assert command.tolerates_mistakes(options)


def test_no_sentence_about_services_is_in_it(inventory_path):
    groups = [group for group in GROUPS if group not in ABOUT_MACHINES]
    told = [report(inventory_path, [PRIVATE], groups=groups)]
    for condition in list_conditions(example.SILENT):
        reasons = tuple(make_reason(code, PRIVATE) for code in Code)
        told += [format_report_condition(replace(condition, text=PRIVATE, advice=PRIVATE, command=PRIVATE, reasons=reasons))]
    for kind in EventKind:
        told += [
            format_report_event(EventRecord(0, "pi1", Event(kind, Severity.BAD, PRIVATE, reason="_".join(PRIVATE.split()))))
        ]
    assert [line for line in told if "Zk3v" in line] == []
    assert (told[0].count("✗ a check node=pi1"), "check-failed" in told[1]) == (len(groups), True)


def test_a_log_tells_only_of_the_daemons_starts_and_crashes():
    frame = '  File "/opt/picluster/lib/python3.11/site-packages/picluster/agent/daemon.py", line 7, in turn'
    entries = [
        entry("picluster.service", frame),
        entry("picluster.service", f"ValueError: {PRIVATE}"),
        entry("init.scope", PRIVATE, UNIT="picluster.service", UNIT_RESULT="exit-code"),
        entry("picluster-backup.service", PRIVATE),
        entry("picluster-companion.service", list(PRIVATE.encode())),
        entry("picluster-rehearsal.service", "Zk3vError"),
        "-- No entries --",
    ]
    assert [line.split(" ", 2)[2] for line in extract_crash_lines(entries)] == [
        "picluster.service picluster/agent/daemon.py:7 in turn",
        "picluster.service ValueError",
        "picluster.service unit_result=exit-code",
    ]


def test_the_failure_of_a_dump_does_not_quote_its_command(inventory_path):
    service = replace(read_inventory(inventory_path).services[0], container=None, dump="false --password=Tr0ub4dor")
    with pytest.raises(BackupError, match=r"^its dump failed: exit code 1"):
        ServiceData().run_dump(service)


def test_it_has_versions_boards_services_and_conditions(inventory_path):
    snapshot = example.SILENT
    text = report(inventory_path, snapshot=snapshot)
    assert f"pi1: {TRIXIE.model}" in text
    assert "old: docker.io/library/redis:7" in text
    assert list_conditions(snapshot)
    assert all(f"{condition.kind.name}: " in text for condition in list_conditions(snapshot))


@pytest.mark.slow
def test_the_controllers_own_records_are_no_secrets_that_lack_a_backup(inventory_path, tmp_path):
    folder = shutil.copytree(inventory_path.with_suffix(".secrets"), tmp_path / "home.secrets")
    before = inspect_secrets(tmp_path / "home.toml")
    (folder / "backup").mkdir(exist_ok=True)
    for name in ("known_hosts", "known_hosts.old", "backup/first-setup", "applied.json"):
        (folder / name).touch(0o600)
    after = inspect_secrets(tmp_path / "home.toml")
    assert after.changed_s == before.changed_s > 0
