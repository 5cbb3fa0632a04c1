"""`picluster services import`: from a compose file into an inventory."""

import json
import stat
import subprocess
import sys

import pytest

from picluster.cli.main import main
from picluster.inventory.files import read_inventory

HOME = '# Mine.\n[cluster]\nname = "home"\n[network]\nsubnet = "192.168.1.0/24"\n[nodes.pi1]\n[nodes.pi2]\n[nodes.pi3]\n'
BLOG = """\
services:
  web:
    image: wordpress:6
    ports: ["8080:80"]
    volumes: [./html:/var/www/html, ./php.ini:/php.ini:ro]
    environment: {WORDPRESS_DB_PASSWORD: "${PASSWORD}"}
    build: .
  db:
    image: mariadb:11
    environment: {MARIADB_ROOT_PASSWORD: "${PASSWORD}"}
"""


@pytest.fixture
def home(tmp_path, monkeypatch):
    """An inventory, and a compose file in another folder. Nobody is asked on the network of the machine."""
    there = tmp_path / "inventories"
    there.mkdir()
    monkeypatch.chdir(there)
    monkeypatch.setattr("picluster.discovery.system.free_address.find_uplink", lambda: None)
    path = there / "home.toml"
    path.write_text(HOME)
    blog = tmp_path / "blog"
    blog.mkdir()
    (blog / "compose.yml").write_text(BLOG)
    (blog / ".env").write_text("PASSWORD=sesame\n")
    (blog / "php.ini").write_text("memory_limit = 64M\n")
    return path


def test_a_folder_is_imported_with_its_files_and_passwords(home, capsys):
    assert main(["services", "import", "../blog", "--yes", "--set", "node=pi2"]) == 0
    inventory = read_inventory(home)
    (address,), (web, database) = inventory.configuration.addresses, inventory.services
    assert (address.name, str(address.address)) == ("blog", "192.168.1.253")
    assert [web.name, database.name, web.address, database.address] == ["blog-web", "blog-db", "blog", "blog"]
    assert web.volumes[0].nodes == ("pi2",)
    assert home.read_text().startswith(HOME)
    assert (home.parent / "blog/php.ini").read_text() == "memory_limit = 64M\n"
    secret = home.parent / "home.secrets/blog-web.env"
    assert secret.read_text() == "WORDPRESS_DB_PASSWORD=sesame\n"
    assert stat.S_IMODE(secret.stat().st_mode) == 0o600
    said = "".join(capsys.readouterr())
    assert "sesame" not in said + home.read_text()
    assert "! ../blog/compose.yml:7: services.web.build: only the images of apps are built" in said
    assert "./html  → /srv/blog-html" in said
    assert "picluster ssh pi2 -- " in said


def test_a_second_file_gets_other_names_and_addresses(home, capsys):
    assert main(["services", "import", "../blog/compose.yml", "--yes"]) == 0
    (home.parent.parent / "other.yml").write_text("services: {blog: {image: ghost}}")
    assert main(["services", "import", "../other.yml", "--yes"]) == 2
    assert "home.toml already has blog: add --set name=" in capsys.readouterr().err
    words = ["services", "import", "../blog/compose.yml", "--yes", "--set", "name=shop", "--set", "address=192.168.1.253"]
    assert main(words) == 2
    assert "the services of blog have their data on pi1, so new services" in capsys.readouterr().err
    words += ["--set", "node=pi1"]
    assert main(words) == 2
    assert "shop-web and blog-web both need port 8080 on pi1" in capsys.readouterr().err
    (home.parent.parent / "blog/compose.yml").write_text(BLOG.replace("8080", "8081"))
    assert main(words) == 0
    inventory = read_inventory(home)
    assert [one.name for one in inventory.configuration.addresses] == ["blog"], "the address may be one that is there"
    options = [f"--ip={address}" for service in inventory.services if (address := service.container.network.address)]
    assert options == [f"--ip=10.88.128.{number}" for number in (1, 2, 3, 4)]


def test_a_dry_run_writes_nothing_and_shows_no_password(home, capsys):
    assert main(["services", "import", "../blog", "--dry-run"]) == 0
    said = "".join(capsys.readouterr())
    assert "[services.blog-web]" in said
    assert "sesame" not in said
    assert [path.name for path in home.parent.iterdir()] == ["home.toml"]


@pytest.mark.usefixtures("home")
def test_programs_are_told_all(capsys):
    assert main(["services", "import", "../blog", "--json"]) == 0
    told = json.loads(capsys.readouterr().out)
    assert told["services"] == ["blog-web", "blog-db"]
    assert told["answers"] == {"name": "blog", "address": "192.168.1.253", "node": "pi1"}
    assert told["data"] == [{"from": "./html", "volume": "blog-html", "path": "/srv/blog-html"}]
    assert [(note["line"], note["key"]) for note in told["left"]] == [(7, "services.web.build")]
    assert told["secrets"] == ["home.secrets/blog-web.env", "home.secrets/blog-db.env"]


@pytest.mark.parametrize(
    ("words", "said"),
    [
        ([], "there is no Compose file in "),
        (["gone.yml"], "gone.yml cannot be read: No such file or directory"),
        (["home.toml"], "home.toml:3: this is not valid YAML"),
        (["../blog"], "cannot prompt without a terminal. Add --set name='blog'"),
        (["../blog", "--yes", "--set", "node=pi9"], "'pi9' is not one of pi1, pi2, pi3"),
        (["../blog", "--yes", "--set", "address=10.0.0.1"], "home.toml: addresses.blog.address"),
    ],
)
def test_what_is_wrong_is_said_and_nothing_is_written(home, words, said, capsys):
    assert main(["services", "import", *words]) == 2
    assert said in capsys.readouterr().err
    assert home.read_text() == HOME
    assert [path.name for path in home.parent.iterdir()] == ["home.toml"]


def test_another_file_of_that_name_is_kept(home, capsys):
    own = home.parent / "blog/php.ini"
    own.parent.mkdir()
    own.write_text("; mine\n")
    assert main(["services", "import", "../blog", "--yes"]) == 2
    assert "blog/php.ini already exists with different content" in capsys.readouterr().err
    assert (home.read_text(), own.read_text()) == (HOME, "; mine\n")


def test_a_changed_file_is_imported_again_and_keeps_its_volumes(home, capsys):
    assert main(["services", "import", "../blog", "--yes", "--set", "node=pi2"]) == 0
    assert capsys.readouterr().out.splitlines()[-1].startswith("! blog does not survive a dead Pi: the volume blog-html is")
    before = read_inventory(home)
    (home.parent.parent / "blog/compose.override.yml").write_text("services: {web: {image: 'wordpress:7'}}\n")
    (home.parent.parent / "blog/.env").write_text("PASSWORD=another\n")
    assert main(["services", "import", "../blog", "--yes"]) == 0
    web, _ = (after := read_inventory(home)).services
    assert (web.container.image, web.volumes) == ("docker.io/library/wordpress:7", before.services[0].volumes)
    assert after.configuration == before.configuration
    assert home.with_suffix(".secrets").joinpath("blog-db.env").read_text() == "MARIADB_ROOT_PASSWORD=another\n"


@pytest.mark.usefixtures("home")
def test_a_machine_without_pyyaml_is_told_what_to_install():
    program = "import sys; sys.modules['yaml'] = None; from picluster.cli.main import main; sys.exit(main(sys.argv[1:]))"
    words = [sys.executable, "-c", program, "services", "import", "../blog", "--dry-run"]
    done = subprocess.run(words, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 2
    assert "the Python library PyYAML is missing, which is needed to write cards and to read compose files" in done.stderr


def import_text(home, name, text, *words):
    (home.parent.parent / name).mkdir(exist_ok=True)
    (home.parent.parent / name / "compose.yml").write_text(f"services: {{{name}: {{image: a, {text}}}}}")
    assert main(["services", "import", f"../{name}", "--yes", *words]) == 0
    return read_inventory(home).services[-1]


def test_two_files_share_a_folder_of_the_same_node(home, capsys):
    films = import_text(home, "films", "volumes: [/mnt/media:/media]", "--set", "node=pi2")
    series = import_text(home, "series", "volumes: [/mnt/media/series:/tv]", "--set", "node=pi2")
    assert series.volumes == films.volumes
    assert series.container.mounts[0].source == "/mnt/media/series"
    assert import_text(home, "music", "volumes: [/mnt/media:/media]", "--set", "node=pi1").volumes != films.volumes
    assert "To share it, add --set node=pi2" in capsys.readouterr().out


@pytest.mark.parametrize("mode", [0o755, 0o700])
def test_a_script_stays_executable(home, mode):
    script = home.parent.parent / "blog/start.sh"
    script.write_text("#!/bin/sh\n")
    script.chmod(mode)
    [(_, copy)] = import_text(home, "blog", "volumes: ['./start.sh:/start.sh:ro']").files
    assert stat.S_IMODE((home.parent / copy).stat().st_mode) & ~mode == 0
    assert (home.parent / copy).stat().st_mode & stat.S_IXUSR


def test_a_dry_run_prints_the_json_of_the_real_run(home, capsys):
    words = ["services", "import", "../blog", "--json", "--set", "node=pi2"]
    assert main([*words, "--dry-run"]) == 0
    planned = json.loads(capsys.readouterr().out)
    assert list(home.parent.iterdir()) == [home]
    assert home.read_text() == HOME
    assert main(words) == 0
    assert json.loads(capsys.readouterr().out) == planned
