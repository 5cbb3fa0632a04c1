"""When `picluster services add` adds several apps, it says only once what they have in common."""

import pytest

from picluster.cli.main import main

pytestmark = pytest.mark.slow

HOME = '[cluster]\nname = "home"\n[network]\nsubnet = "192.168.1.0/24"\n[nodes.pi1]\n[nodes.pi2]\n[nodes.pi3]\n'
DATA = "volumes: [./data:/data, /mnt/nas/media:/media]"


@pytest.fixture
def add_stacks(tmp_path, monkeypatch, capsys):
    """Provide a function that adds an app for each keyword, with these Compose keys, and returns the output."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("picluster.discovery.system.free_address.find_uplink", lambda: None)
    (tmp_path / "home.toml").write_text(HOME)

    def add(options=("--verbose",), **keys_by_app):
        for name, keys in keys_by_app.items():
            folder = tmp_path / "stacks" / name
            folder.mkdir(parents=True)
            (folder / "compose.yml").write_text(f"services:\n  {name}: {{image: {name}, ports: ['80:80'], {keys}}}\n")
        assert main(["services", "add", "stacks", "--yes", *options]) == 0
        return capsys.readouterr().out

    return add


def test_ten_apps_get_a_line_each_and_only_a_note_gets_more(add_stacks):
    apps = {f"app{number}": "volumes: ['./data:/data']" for number in range(9)}
    output = add_stacks((), **apps, films="volumes: ['./data:/data', '/mnt/nas/media:/media:ro']")
    assert [output.count(app) for app in apps] == [output.count(f"✓ {app} ") for app in apps] == [1] * 9
    assert "\n! films " in output
    assert "For films:" in output
    assert "It becomes an empty folder" in output


def test_the_table_has_the_mark_and_the_reservation_of_the_verdict(add_stacks):
    row, verdict = (line for line in add_stacks((), stick="volumes: ['/dev:/dev']").splitlines() if line[:7] == "✓ stick")
    assert row.partition(" but ")[2] == verdict.partition(" but ")[2] != ""


def test_notes_on_all_apps_appear_once_with_each_place(add_stacks):
    names = ("notes", "photos", "wiki")
    keys = f"{DATA}, read_only: true, cpu_count: 2, expose: [80]"
    output = add_stacks(**dict.fromkeys(names, keys))
    shared = output.partition("For notes, photos, wiki:")[2]
    for phrase in (
        "support this limit",
        "writable (tmpfs)",
        "Not needed here",
        "must fit on its Pis",
        "To leave one",
    ):
        assert output.count(phrase) == shared.count(phrase) == 1, phrase
    assert all(f"compose.yml:2: services.{name}.cpu_count" in shared for name in names)


def test_a_note_is_attributed_only_to_the_apps_that_have_it(add_stacks):
    output = add_stacks(notes="read_only: true", photos="cpu_count: 2", wiki="read_only: true")
    assert "support this limit" in output.partition("[apps.photos]")[2].partition("[apps.wiki]")[0]
    assert output.count("writable (tmpfs)") == output.partition("For notes, wiki:")[2].count("writable (tmpfs)") == 1


def test_the_cost_of_a_failover_appears_once_and_each_app_keeps_its_verdict(add_stacks):
    output = add_stacks(notes=DATA, sensor="init: true", wiki="volumes: [./data:/data]")
    assert output.count("a Pi failure loses up to a minute") == 1
    assert output.splitlines()[-3:] == [
        "✓ notes can fail over.",
        "✓ sensor can fail over.",
        "✓ wiki can fail over.",
    ]


def test_the_only_app_with_data_states_its_own_loss(add_stacks):
    output = add_stacks(sensor="read_only: true", wiki="volumes: [./data:/data]")
    assert output.splitlines()[-1] == "✓ wiki can fail over, and loses about the last 60 s of its changes."
