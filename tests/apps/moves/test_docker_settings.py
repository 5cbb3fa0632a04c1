"""An app is added as Docker runs it, and compared again before it moves. Docker's answers are written by hand here."""

import json
import subprocess
import tomllib
from contextlib import nullcontext

import pytest
from hypothesis import given
from hypothesis import strategies as st

from picluster.apps.compose.variables import parse_environment_file, set_variables
from picluster.apps.moves.commands import add_apps
from picluster.apps.moves.commands.docker_survey import DockerSurvey
from picluster.apps.moves.commands.image_pinning import find_digest
from picluster.apps.moves.commands.processors import is_database_incompatible
from picluster.apps.moves.commands.settings_check import check_settings, locate_settings_record
from picluster.apps.moves.commands.survey_report import describe_added_apps, describe_proposal
from picluster.apps.moves.projects import COMPOSE_LABEL_PREFIX, parse_docker_projects
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.cli.main import main
from picluster.errors import PiclusterError
from picluster.inventory.apps import apps_of
from picluster.inventory.files import read_inventory
from picluster.services.containers.image_choice import ContainerImages
from tests.apps.commands.test_apps import WEB
from tests.apps.compose.folder import HOME
from tests.apps.routes.test_adding import route

pytestmark = pytest.mark.slow
FILE = "services:\n  # the app\n  web:\n    image: a  # as it is\n"
INVENTORY = HOME + WEB + '[addresses.apps]\naddress = "192.168.1.60"\n'
SOCKET = "/var/run/docker.sock"


class OldMachine(DockerHost):
    """Its files are those of this machine, and no command reaches a Docker."""

    def __init__(self, top):
        super().__init__("old", ())
        self.folder = top / "old/notes"
        self.path = top / "home.toml"
        self.path.write_text(INVENTORY)
        self.containers = {}
        self.architecture = "arm64"

    def read_projects(self):
        return parse_docker_projects(self.containers.values(), {})

    def inspect_image(self, _image):
        return {"Architecture": self.architecture, "Config": {"Env": ["PATH=/bin"]}}

    def read_files(self, _container, _path):
        return {}

    def stream(self, script, *words, **options):
        return super().stream(f"docker() {{ :; }}\n{script}" if "cron" not in script else ":", *words, **options)

    def write(self, name, text):
        (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
        (self.folder / name).write_text(text)

    def run(self, part="web", *variables, image="a", mounts=(), labels=(), is_compose=True, runs=True, **host_config):
        compose = {"project": "notes", "service": part, "project.working_dir": str(self.folder)}
        compose |= {"project.config_files": "compose.yml", **dict(labels)}
        self.containers[part] = {
            **dict.fromkeys(("Id", "Created", "Image"), part),
            "Name": f"/notes-{part}-1" if is_compose else f"/{part}",
            "State": {"Running": runs, "Restarting": False, "ExitCode": 0},
            "Config": {
                "Image": image,
                "Env": ["PATH=/bin", *variables],
                "Labels": {COMPOSE_LABEL_PREFIX + key: value for key, value in compose.items() if is_compose},
            },
            "HostConfig": {"RestartPolicy": {"Name": "no"}, "PortBindings": {}, "NetworkMode": "bridge", **host_config},
            "Mounts": [
                {"Type": "bind", "Source": str(source), "Destination": to, "RW": not flags} for source, to, *flags in mounts
            ],
            "NetworkSettings": {"Networks": {"notes_default" if is_compose else "bridge": {}}},
        }

    def add(self):
        """Return all that `services add` says."""
        survey = DockerSurvey(self.path, INVENTORY, {"address": "apps"}, self, "notes")
        proposal = survey.propose(survey.project_names)
        lines = [
            *describe_proposal(proposal, INVENTORY, verbose=True),
            *describe_added_apps(proposal, dry_run=False, verbose=True),
        ]
        survey.write_files(proposal)
        self.path.write_text(proposal.text)
        survey.delete_unused_files()
        return "\n".join(lines)

    @property
    def app(self):
        return apps_of(read_inventory(self.path))["notes"]

    @property
    def variables(self):
        return dict(self.app.specs[0].container.environment)

    def edit(self, name, old, new):
        file = self.path.parent / "notes" / name
        assert old in file.read_text()
        file.write_text(file.read_text().replace(old, new))

    def check(self):
        return check_settings(self.path, self.app, self, self.read_project("notes"))


@pytest.fixture
def old(tmp_path):
    machine = OldMachine(tmp_path)
    machine.write("compose.yml", FILE)
    machine.run()
    return machine


@pytest.mark.parametrize(
    "keys",
    [
        "environment: ['MODE=${MODE:-open}']",
        "environment: {MODE: '${OTHER:?}'}",
        "environment: [MODE]",
        "environment: [MODE=open, GONE=1]",
        "env_file: more.env",
        "env_file: more.env\n    environment: [GONE=2]",
        "env_file: missing.env",
        "",
    ],
)
def test_dockers_value_is_taken_where_the_owner_can_edit_it(old, keys):
    old.write("compose.yml", f"{FILE}    {keys}\n")
    old.write("more.env", "MODE=open\nGONE=1")
    old.run("web", "MODE=closed")
    assert "gets Docker's values" in old.add()
    assert (old.variables, old.check()) == ({"MODE": "closed"}, [])
    assert (old.path.parent / "notes/compose.yml").read_text().startswith(FILE)
    old.edit(".env", "closed", "later")
    assert (old.variables, old.check()) == ({"MODE": "later"}, ["notes migrates with the edits to the variable MODE of web"])


@pytest.mark.parametrize("as_json", [False, True])
def test_a_dry_run_reports_the_app_and_leaves_no_file(old, monkeypatch, capsys, as_json):
    monkeypatch.setattr(add_apps, "log_in_to_docker_host", lambda *_: nullcontext(old))
    assert (
        add_apps.add_apps(
            old.path, "old", "notes", {"address": "apps"}, asks=False, dry_run=True, verbose=True, as_json=as_json
        )
        == 0
    )
    assert "notes/compose.yml" in capsys.readouterr().out
    assert (old.path.read_text(), old.path.with_name("notes").exists()) == (INVENTORY, False)


def test_only_the_used_variables_of_an_env_file_come_along(old):
    old.write("compose.yml", f"{FILE}    environment: [MODE=$A$B]\n")
    old.write("../global.env", "A=clo\nB=sed\nOTHER_PASSWORD=word")
    old.write(".env", "# mine\nA=open\n")
    old.run("web", "MODE=closed", labels={"project.environment_file": f"{old.folder.parent}/global.env"})
    old.add()
    assert (old.path.parent / "notes/.env").read_text() == "# mine\nA=clo\nB=sed\n"
    assert sorted(file.name for file in (old.path.parent / "notes").iterdir()) == [".env", ".gitignore", "compose.yml"]


def test_the_variables_of_casaos_are_found_in_paths_and_ports(old):
    old.write("compose.yml", f"{FILE}    volumes: ['/DATA/$AppID/config:/config']\n    ports: ['${{PORT:-80}}:80']\n")
    old.run(mounts=[("/DATA/notes/config", "/config")], PortBindings={"80/tcp": [{"HostPort": "81"}]})
    assert "compose.yml gets" not in old.add()
    assert (old.path.parent / "notes/.env").read_text() == "PORT=81\nAppID=notes\n"


@pytest.mark.parametrize("is_compose", [True, False])
def test_a_password_stays_private(old, is_compose):
    old.containers.clear()
    old.run("web" if is_compose else "notes", "DB_PASSWORD=sesame$1", is_compose=is_compose)
    assert "sesame" not in old.add()
    files = (file for file in old.path.parent.rglob("*") if file.is_file() and "sesame" in file.read_text())
    assert [(file.name, file.stat().st_mode & 0o777) for file in files] == [(".env", 0o600)]
    assert list(old.app.secrets.values()) == ["DB_PASSWORD=sesame$1\n"]


@pytest.mark.parametrize(
    "files", ["compose.yml,sub/home.yml", "sub/home.yml,compose.yml", "compose.yml,gone.yml", "gone.yml"]
)
def test_the_owners_folder_on_this_machine_is_never_written(old, files):
    old.name = "localhost"
    old.write("sub/home.yml", "services: {web: {environment: [MODE=closed]}}")
    old.run("web", "MODE=closed", labels={"project.config_files": files})
    before = {file: file.is_file() and file.read_text() for file in old.folder.rglob("*")}
    old.add()
    assert (old.variables, old.check()) == ({"MODE": "closed"}, [])
    assert {file: file.is_file() and file.read_text() for file in old.folder.rglob("*")} == before


def test_a_stack_of_portainer_has_its_files_in_portainers_volume(old):
    old.write("volume/compose/7/compose.yml", f"{FILE}    env_file: stack.env\n")
    old.write("volume/compose/7/stack.env", "MODE=closed")
    old.run("portainer", mounts=[(old.folder / "volume", "/of-portainer")], is_compose=False)
    old.run("web", "MODE=closed", labels={"project.working_dir": "/of-portainer/compose/7"})
    old.add()
    old.edit("stack.env", "closed", "later")
    assert old.variables == {"MODE": "later"}


def test_the_pis_get_the_services_that_docker_runs(old):
    others = {"worker": ["extra"], "unstarted": ["extra"], "debug": ["debug"], "paused": [], "setup": []}
    services = {part: {"image": "a", "profiles": profiles} for part, profiles in others.items()}
    services["web"] = {"image": "a", "depends_on": ["setup", "tool"]}
    services["tool"] = {"image": "containrrr/watchtower", "volumes": [f"{SOCKET}:{SOCKET}"]}
    old.write("compose.yml", json.dumps({"services": services}))
    old.run("worker")
    old.run("orphan")
    old.run("debug", runs=False)
    old.run("paused", runs=False, RestartPolicy={"Name": "always"})
    old.run("tool", image="containrrr/watchtower", mounts=[(SOCKET, SOCKET)])
    said = old.add()
    assert (sorted(old.app.parts), old.check()) == (["orphan", "setup", "web", "worker"], [])
    assert [part for part in ("unstarted", "paused", "debug", "tool") if f"{part} is skipped" not in said] == []
    old.run("debug")
    with pytest.raises(PiclusterError, match="Docker also runs notes-debug-1"):
        old.check()


def test_traefik_stays_alone_and_its_routes_become_sites(old):
    old.write("compose.yml", f"{FILE}  proxy: {{image: traefik}}\n")
    old.run("proxy", image="traefik", mounts=[(SOCKET, SOCKET)], PortBindings={"80/tcp": [{"HostPort": "80"}]})
    old.containers["proxy"]["Args"] = ["--providers.docker"]
    old.containers["web"]["Config"]["Labels"] |= route("notes", "Host(`notes.home`)")
    assert "✓ notes can fail over" in old.add()
    assert list(old.app.parts) == ["web"]
    assert tomllib.loads(old.path.read_text())["sites"]["notes.home"]["service"] == "notes/web"


def test_a_folder_is_added_without_its_tool(old, monkeypatch, capsys):
    old.write("compose.yml", f"{FILE}    ports: ['81:80']\n  tool: {{image: watchtower, volumes: ['{SOCKET}:{SOCKET}']}}")
    monkeypatch.chdir(old.path.parent)
    assert main(["services", "add", str(old.folder), "--yes", "--set=address=apps"]) == 0
    assert "tool is skipped" in capsys.readouterr().out
    assert (list(old.app.parts), tomllib.loads(old.path.read_text())["apps"]["notes"]["leave_out"]) == (["web"], ["tool"])


@pytest.mark.parametrize(
    ("member", "value", "key"),
    [
        ("Memory", 64 << 20, "mem_limit"),
        ("MemoryReservation", 32 << 20, "mem_reservation"),
        ("NanoCpus", 1_500_000_000, "cpus"),
        ("CpuShares", 5, "cpu_shares"),
        ("CpusetCpus", "0-1", "cpuset"),
        ("CpuQuota", 5_000, "cpu_quota"),
        ("ShmSize", 256 << 20, "shm_size"),
        ("PidsLimit", 9, "pids_limit"),
        ("RestartPolicy", {"Name": "always"}, "restart"),
        ("PortBindings", {"53/udp": [{"HostPort": "53"}]}, "ports"),
    ],
)
def test_a_change_in_docker_is_refused_until_the_app_is_added_again(old, member, value, key):
    old.add()
    old.run(**{member: value})
    with pytest.raises(PiclusterError, match=f"in {key} of web. "):
        old.check()
    (old.path.parent / "notes").rename(old.path.parent / "earlier")
    assert f"Docker's values for {key} of web" in old.add()
    assert old.check() == []


@pytest.mark.parametrize(
    ("keys", "stored", "discarded"),
    [
        ("mem_limit: 64m", {"Memory": 0, "MemorySwap": -1}, "mem_limit"),
        ("deploy: {resources: {limits: {memory: 64m}}}", {"Memory": 0, "MemorySwap": -1}, "mem_limit"),
        ("mem_limit: 64m\n    memswap_limit: 96m", {"Memory": 0, "MemorySwap": -1}, "mem_limit, memswap_limit"),
        ("mem_limit: 64m\n    memswap_limit: 96m", {"Memory": 64 << 20, "MemorySwap": -1}, "memswap_limit"),
        ("mem_reservation: 64m", {"MemoryReservation": 0}, "mem_reservation"),
        ("pids_limit: 50", {"PidsLimit": None}, "pids_limit"),
        ("cpu_shares: 50", {"CpuShares": 0}, "cpu_shares"),
    ],
)
def test_a_limit_that_the_old_kernel_lacked_stays_in_the_file(old, keys, stored, discarded):
    old.write("compose.yml", text := f"{FILE}    {keys}\n")
    old.run(**stored)
    assert f"Docker did not enforce {discarded} of web" in old.add()
    assert (old.path.parent / "notes/compose.yml").read_text() == text
    assert old.check() == []


def test_a_new_label_is_a_change_unless_it_is_of_compose(old):
    old.add()
    old.run(labels={"version": "5.0"})
    assert old.check() == []
    old.containers["web"]["Config"]["Labels"]["backup"] = "daily"
    with pytest.raises(PiclusterError, match="backup of web"):
        old.check()


def test_the_traces_of_an_interrupted_move_are_no_change(old):
    old.run(RestartPolicy={"Name": "always"})
    old.add()
    old.run(runs=False)
    assert old.check() == []


def test_without_a_record_each_difference_counts(old):
    old.add()
    locate_settings_record(old.path, "notes").unlink()
    assert old.check() == []
    old.run("web", "PASSWORD=sesame")
    with pytest.raises(PiclusterError, match="the variable PASSWORD of web") as error:
        old.check()
    assert "sesame" not in str(error.value)
    [line] = check_settings(old.path, old.app, old, old.read_project("notes"), accepts_differences=True)
    assert line.endswith("the variable PASSWORD of web. The Pis get the file's values")


def test_a_password_stays_in_an_env_file_that_has_got_another_line(old):
    old.write("compose.yml", f"{FILE}    env_file: .env\n  db: {{image: a, env_file: .env}}\n")
    old.write(".env", "DB_PASSWORD=sesame\nLATER=1\n")
    old.run("web", "DB_PASSWORD=sesame")
    old.run("db", "DB_PASSWORD=sesame", "LATER=1")
    assert "web lists its variables instead of using env_file" in old.add()
    assert "sesame" not in (old.path.parent / "notes/compose.yml").read_text()
    assert old.check() == []


def test_an_unknown_setting_is_named_unless_it_is_empty(old):
    old.run(Future="on", Unused=None, MemorySwappiness=0, CgroupnsMode="private")
    assert "Docker settings: Future, MemorySwappiness. " in old.add()
    assert "Future" in old.check()[0]


def test_a_container_that_a_stop_deletes_stays(old):
    old.run(AutoRemove=True)
    assert "stays: Docker deletes notes-web-1 when it stops" in old.add()


def test_linked_containers_of_docker_run_become_one_app(old):
    old.containers.clear()
    old.run("db", is_compose=False)
    old.run("other", is_compose=False)
    old.run("notes", is_compose=False, Links=["/db:/notes/mysql"])
    old.run("restore", is_compose=False, runs=False, VolumesFrom=["notes"])
    assert "restore is skipped" in old.add()
    database, notes = (spec.container.network for spec in old.app.specs)
    assert {host.name: host.address for host in notes.hosts}["mysql"] == database.address


@pytest.mark.parametrize(
    ("image", "version", "architecture", "expected"),
    [
        ("postgres", 16, "arm", ["cannot run", "use a dump"]),
        ("postgres", 16, "amd64", ["cannot run", "reindexdb"]),
        ("postgres", 18, "amd64", ["cannot run"]),
        ("postgres", 16, "arm64", []),
        ("mariadb", 0, "arm", ["cannot run"]),
    ],
)
def test_what_the_processor_cannot_use_is_named_right_below_the_table(old, image, version, architecture, expected):
    old.architecture = architecture
    old.run("web", f"PG_MAJOR={version}", image=image)
    first = old.add().partition("\n\n")[0]
    assert [words for words in ("cannot run", "use a dump", "reindexdb") if words in first] == expected


@pytest.mark.parametrize(
    ("image", "before", "after", "is_unfit"),
    [
        ("ghcr.io/immich-app/postgres:14", "arm64", "armhf", True),
        ("mongo", "arm", "arm64", True),
        ("postgres:16", "arm", "armhf", False),
        ("postgres:16", "amd64", "arm64", False),
    ],
)
def test_data_of_another_processor(old, image, before, after, is_unfit):
    old.run(image=image)
    assert is_database_incompatible(old.read_project("notes").containers[0], before, after) is is_unfit


def test_an_image_without_its_tag_is_found_by_its_id_in_containerds_store(old):
    class Registry:
        def document(self, _reference, digest):
            return {"web": b'{"schemaVersion": 2, "manifests": []}'}[digest]

    [container] = old.read_project("notes").containers
    images = ContainerImages(Registry(), {}, print, print)
    assert find_digest(images, "docker.io/library/a", old, container, old.path) == container.image_id


@given(st.dictionaries(st.sampled_from("ABCD"), st.text("a0 \n\r\t'\"\\$#{}=é")))
def test_variables_are_read_as_they_were_set(values):
    text = "A=1\nexport B='x\ny' # two lines\nC\nA=2"
    assert parse_environment_file(set_variables(text, values), {}) == parse_environment_file(text, {}) | values


def test_an_image_whose_record_docker_has_dropped_gets_a_fix():
    class Host(DockerHost):
        def run_script(self, *_arguments):
            raise PiclusterError("Error response from daemon: No such image: sha256:00")

    with pytest.raises(PiclusterError, match="docker compose up -d --force-recreate"):
        Host("old", ()).inspect_image("sha256:00")


@pytest.mark.needs("git")
def test_git_would_commit_no_value_of_a_variable(old):
    old.write("compose.yml", f"{FILE}    env_file: ['my settings/[a]', ../shared.env]\n")
    old.write("my settings/[a]", "FIRST=sesame-1")
    old.write("../shared.env", "SECOND=sesame-2")
    old.run("web", "FIRST=sesame-1", "SECOND=sesame-2", "CLAIM=sesame-3")
    assert "sesame" not in old.add()
    assert sorted(old.variables.values()) == ["sesame-1", "sesame-2", "sesame-3"]
    script = "git init -q && git add -A && git grep --cached -l -e sesame -e services:"
    found = subprocess.run(["sh", "-c", script], cwd=old.path.parent / "notes", capture_output=True, text=True, check=True)
    assert found.stdout.split() == ["compose.yml", "compose.yml.original"]
