"""An import never advises copying the old machine's system over that of a Pi."""

import subprocess

import pytest

from picluster.apps.commands.import_services import build_unpack_command
from picluster.cli.main import main
from tests.provision.example_nodes import INVENTORY


def imported(tmp_path, capsys, source):
    home = tmp_path / "home.toml"
    home.write_text(INVENTORY)
    (tmp_path / "compose.yml").write_text(f"services:\n  app:\n    image: app\n    volumes: ['{source}:/host:ro']\n")
    assert main(["services", "import", str(tmp_path), "-i", str(home), "--yes", "--set", "address=192.168.1.99"]) == 0
    return home.read_text(), "".join(capsys.readouterr())


@pytest.mark.parametrize("source", ["/etc", "//etc/", "/etc/ssh", "/var", "/home/pi", "/root/.ssh", "/bin", "/var/lib/dpkg"])
def test_a_folder_of_the_system_is_a_plain_mount(tmp_path, capsys, source):
    text, said = imported(tmp_path, capsys, source)
    assert f'"/{source.strip("/")}:/host:ro"' in text
    assert "[volumes." not in text
    assert "tar " not in said


@pytest.mark.parametrize("source", ["/etc/pihole", "/home/pi/photos", "/mnt/TV Shows"])
def test_data_becomes_a_volume(tmp_path, capsys, source):
    text, said = imported(tmp_path, capsys, source)
    assert f'path = "{source}"' in text
    assert "tar " in said


def test_the_advised_command_unpacks_only_into_an_empty_folder(tmp_path):
    folder, archive = tmp_path / "TV Shows; 'new'", tmp_path / "data.tgz"
    for content, code in (("first", 0), ("second", 1)):
        (tmp_path / "file").write_text(content)
        subprocess.run(["tar", "-czf", archive, "-C", tmp_path, "file"], check=True)
        assert subprocess.run(["sh", "-c", build_unpack_command(str(archive), str(folder))], check=False).returncode == code
        assert (folder / "file").read_text() == "first"
