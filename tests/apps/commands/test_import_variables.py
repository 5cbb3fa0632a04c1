"""The file `.env` counts, or the import is refused."""

import io

from picluster.cli.main import main
from tests.provision.example_nodes import INVENTORY

COMPOSE = "services:\n  app:\n    image: app\n    volumes: [data:/data]\nvolumes:\n  data:\n"


def import_with(tmp_path, variables):
    (tmp_path / "home.toml").write_text(INVENTORY)
    (tmp_path / "compose.yml").write_text(COMPOSE)
    (tmp_path / ".env").write_bytes(variables)
    return main(
        ["services", "import", str(tmp_path), "-i", str(tmp_path / "home.toml"), "--yes", "--set", "address=192.168.1.99"]
    )


def test_another_encoding_is_refused(tmp_path, capsys):
    assert import_with(tmp_path, "# schön\nPASSWORD=real\n".encode("latin-1")) == 2
    assert "UTF-8" in capsys.readouterr().err


def test_the_project_has_its_name_from_there_and_a_dollar_in_a_password_is_noted(tmp_path, capsys):
    assert import_with(tmp_path, b"COMPOSE_PROJECT_NAME=papers\nPASSWORD=pa$sesame\n") == 0
    said = "".join(capsys.readouterr())
    assert "/papers_data/_data" in said
    assert "single quotes" in said
    assert "sesame" not in said


def test_text_that_the_terminal_cannot_show_is_escaped(tmp_path, monkeypatch):
    (tmp_path / "home.toml").write_text(INVENTORY)
    (tmp_path / "compose.yml").write_text("services: {app: {image: app, environment: {TITLE: Küche}}}", encoding="utf-8")
    monkeypatch.setattr("sys.stdout", io.TextIOWrapper(shown := io.BytesIO(), encoding="ascii"))
    words = ["-i", str(tmp_path / "home.toml"), "--dry-run", "--yes", "--set", "address=192.168.1.99"]
    assert main(["services", "import", str(tmp_path), *words]) == 0
    assert rb"K\xfcche" in shown.getvalue()


def test_no_value_from_there_is_printed_or_written_into_the_inventory(tmp_path, capsys):
    (tmp_path / "home.toml").write_text(INVENTORY)
    (tmp_path / ".env").write_text("CLAIM=sesame-one\nWORD=sesame-two\n")
    (tmp_path / "compose.yml").write_text("services: {app: {image: app, command: 'go $WORD', environment: [CLAIM, TZ=UTC]}}")
    words = [
        "services",
        "import",
        str(tmp_path),
        "-i",
        str(tmp_path / "home.toml"),
        "--yes",
        "--set",
        "address=192.168.1.99",
    ]
    assert main([*words, "--dry-run"]) == main(words) == 0
    said = "".join(capsys.readouterr())
    assert "sesame" not in said
    assert 'TZ = "UTC"' in said
    assert "appears in the command" in said
    assert "sesame-one" not in (tmp_path / "home.toml").read_text()
