"""`[apps.NAME]`: a Compose file that is read with the inventory."""

import io
import tarfile
from dataclasses import replace

import pytest

from picluster.apps.compose.draft import ConversionTarget
from picluster.backup.secrets import SecretMakers, prepare_backup_material
from picluster.core.system.files import create_file
from picluster.errors import InventoryError
from picluster.inventory.apps import apps_of, find_service_with_data, services_named
from picluster.inventory.editing import add_node_to_inventory
from picluster.inventory.export import export_inventory_json
from picluster.inventory.files import read_for_nodes, read_inventory
from picluster.inventory.loader import list_inventory_warnings
from picluster.provision.secrets import Secrets
from picluster.services.containers.install import format_container_unit
from picluster.services.containers.podman_command import format_podman_options
from picluster.services.containers.private_values import collect_all_values, load_revealed
from picluster.services.install.service_files import read_service_files
from tests.apps.compose.folder import HOME, converted
from tests.podman import arguments_of

APP = '[apps.news]\ncompose = "news/compose.yml"\naddress = "192.168.1.60"\nnodes = ["pi1", "pi2"]\n'
NEWS = """\
services:
  web:
    image: reader:2
    ports: ["80:8080"]
    volumes: [./data:/data, ./data/icons:/icons, /cache]
    environment: {MESSAGE: "${MESSAGE}"}
    depends_on: [db]
    healthcheck: {test: [CMD, /reader, -ask, 127.0.0.1]}
  db:
    image: postgres:17
    environment: {POSTGRES_PASSWORD: "${PASSWORD}"}
    volumes: ["db:/var/lib/postgresql/data"]
volumes: {db: }
"""


class Desk:
    def __init__(self, folder):
        self.folder, self.path = folder, folder / "home.toml"
        self.write({"home.toml": HOME + APP, "news/compose.yml": NEWS, "news/.env": "MESSAGE=hello\nPASSWORD=sesame\n"})

    def write(self, files):
        for name, text in files.items():
            (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / name).write_text(text)
        return self

    def keys(self, text):
        return self.write({"home.toml": HOME + APP + text})

    def services(self):
        return {service.name: service for service in read_inventory(self.path).services}

    def mounts(self, name):
        mounts = self.services()[name].container.mounts
        return {mount.target: mount.source for mount in mounts if not mount.source.startswith("/var/lib/picluster/")}

    def warnings(self):
        return "\n".join(map(str, list_inventory_warnings(self.path.read_text(), str(self.path))))

    def mistake(self):
        with pytest.raises(InventoryError) as caught:
            self.services()
        [mistake] = caught.value.mistakes
        return str(mistake).replace(f"{self.folder}/", "").replace("\\", "/")


@pytest.fixture
def desk(tmp_path):
    return Desk(tmp_path)


def test_all_data_is_in_one_copied_volume(desk):
    [volume] = {volume for service in desk.services().values() for volume in service.volumes}
    assert (volume.name, volume.nodes, volume.copy_s) == ("news", ("pi1", "pi2"), 10)
    assert desk.mounts("news-db") == {"/var/lib/postgresql/data": "/srv/news/db"}
    assert desk.mounts("news-web") == {
        "/data": "/srv/news/data",
        "/icons": "/srv/news/data/icons",
        "/cache": "/srv/news/web/cache",
    }


def drop_marks(service):
    """Nodes hide all variables, and so need not know which of them come from files."""
    return replace(service, container=replace(service.container, private_settings=()))


def test_nodes_get_the_same_services_without_the_compose_file_and_its_passwords(desk):
    inventory, text = read_for_nodes(desk.path)
    theirs = load_revealed(text.decode(), collect_all_values(inventory.services))
    assert theirs.configuration == inventory.configuration
    assert list(map(drop_marks, theirs.services)) == list(map(drop_marks, inventory.services))
    assert "sesame" not in text.decode() + export_inventory_json(inventory) + repr(inventory)
    assert read_service_files(inventory, desk.path, Secrets(desk.folder / "home.secrets")).secrets == {
        "news-db.env": b"POSTGRES_PASSWORD=sesame\n"
    }
    assert read_for_nodes(desk.path) == (inventory, text)


def test_passwords_in_commands_and_labels_reach_neither_inventory_nor_unit(desk):
    keys = """command: [redis, --requirepass, '${PASSWORD}"$$b'], entrypoint: [run, '${PASSWORD}']"""
    keys += ", labels: [widget.key=k3y, a=b]"
    desk.write({"news/compose.yml": f"services: {{web: {{image: a, {keys}, environment: ['ARGS=-p ${{PASSWORD}}']}}}}"})
    inventory, text = read_for_nodes(desk.path)
    [web] = inventory.services
    unit = format_container_unit(web, web.container, "id")
    assert not [word for word in ("sesame", "$b", "k3y") if word in text.decode() + unit]
    assert arguments_of(unit)[-4:] == ["id", *(f"${{PICLUSTER_WORD_{number}}}" for number in range(3))]
    assert 'PICLUSTER_WORD_2="sesame\\"\\$b"\n' in apps_of(inventory)["news"].secrets["news-web.words"]


def test_the_archive_in_backups_has_the_compose_files(desk, tmp_path_factory):
    far = tmp_path_factory.mktemp("far") / "more.env"
    far.write_text("A=1")
    desk.keys('[backup]\nto = "pi3"').write({"news/compose.override.yml": f"services: {{web: {{env_file: '{far}'}}}}"})
    (secrets := desk.folder / "home.secrets").mkdir(mode=0o700)
    makers = SecretMakers(lambda: "word", lambda _name: ("key", "public"), create_file, lambda content, _password: content)
    archive = prepare_backup_material(read_inventory(desk.path), desk.path, Secrets(secrets), makers).cluster
    with tarfile.open(fileobj=io.BytesIO(archive)) as files:
        names = set(files.getnames())
    assert {"news/compose.yml", "news/compose.override.yml", "news/.env"} < names
    assert any(name.startswith("outside/") and name.endswith("/more.env") for name in names)


def test_a_site_takes_the_name_of_an_app(desk):
    desk.keys('[addresses.web]\naddress = "192.168.1.9"\n[sites."news.home"]\nservice = "news"')
    assert desk.services()["news-web"].sites == ("http://news.home/",)


def test_one_variable_changes_one_service_and_another_app_none(desk):
    before = desk.services()
    first = APP.replace("apps.news", "apps.first").replace(".60", ".59")
    after = desk.write({"news/.env": "MESSAGE=bye\nPASSWORD=sesame\n", "home.toml": HOME + first + APP}).services()
    assert [name for name in before if before[name] != after[name]] == ["news-web"]
    assert after["first-web"].ports[0].number == after["news-web"].ports[0].number == 80


def test_the_health_check_runs_in_the_container_as_it_is_written(desk):
    assert desk.services()["news-web"].container.health == ("/reader", "-ask", "127.0.0.1")


def test_names_of_the_whole_and_of_a_part(desk):
    inventory = read_inventory(desk.path)
    found = {
        name: [one.name for one in services_named(inventory, name)] for name in ("news", "news/db", "news-web", "news/x")
    }
    assert found == {"news": ["news-db", "news-web"], "news/db": ["news-db"], "news-web": ["news-web"], "news/x": []}
    assert [find_service_with_data(inventory, name) for name in ("news", "news/web", "other")] == [
        "news-db",
        "news-web",
        "other",
    ]


def test_a_missing_or_broken_file_is_a_mistake(desk):
    assert (
        desk.write({"news/compose.yml": "services:\n  a: b: c"})
        .mistake()
        .startswith("news/compose.yml:2: this is not valid")
    )
    assert desk.write({"news/compose.yml": ""}).mistake().startswith("news/compose.yml: this is not a Compose file")
    (desk.folder / "news/compose.yml").unlink()
    assert desk.mistake().startswith("home.toml:9: apps.news.compose: news/compose.yml cannot be read")


def test_a_vanished_env_file_is_warned_of(desk):
    (desk.folder / "news/.env").unlink()
    assert "PASSWORD has no value" in " ".join(map(str, list_inventory_warnings(desk.path.read_text(), str(desk.path))))


@pytest.mark.parametrize(
    ("keys", "said"),
    [
        ('size = "huge"', 'home.toml:12: apps.news.size: "huge" is not a volume size'),
        ('folders = { date = "old" }', 'home.toml:12: apps.news.folders: the Compose file does not mount the folder "date"'),
        ('folders = { data = "db" }', "home.toml:12: apps.news.folders: two mounts of the Compose file would share"),
        ('folders = { data = "../x" }', 'home.toml:12: apps.news.folders: "../x" is not a valid folder name'),
        ("[apps.news.services.wbe]", 'home.toml:12: apps.news.services.wbe: the Compose file has no service "wbe"'),
        ("[apps.news.services.web]\nstart_s = 0", "home.toml:13: apps.news.services.web.start_s:"),
        ('[volumes.news]\nnodes = ["pi1"]', "home.toml:8: apps.news: its name conflicts with [volumes.news]"),
    ],
)
def test_mistakes_are_shown_where_the_user_can_fix_them(desk, keys, said):
    assert desk.keys(keys).mistake().startswith(said)


def test_a_renamed_folder_or_container_keeps_its_data(desk):
    before = desk.mounts("news-web")
    desk.write({"news/compose.yml": NEWS.replace("./data", "./store").replace("web:", "front:")})
    assert desk.keys('folders = { store = "data", "front/cache" = "web/cache" }').mounts("news-front") == before


def test_shares_and_other_volumes_are_not_in_its_volume(desk):
    more = "services: {web: {volumes: ['/mnt/nas/films:/films:ro', 'music:/music']}}\n"
    nfs = "volumes: {music: {driver_opts: {type: nfs, o: addr=nas, device: ':/music'}}}"
    desk.write({"news/compose.override.yml": more + nfs})
    desk.keys('shares = ["/mnt/nas"]\nvolumes = { data = "ssd/news" }\n[volumes.ssd]\nnodes = ["pi1"]')
    mounts = desk.mounts("news-web")
    assert [mounts[path] for path in ("/films", "/music", "/icons")] == [
        "/mnt/nas/films",
        "/mnt/music",
        "/srv/ssd/news/icons",
    ]
    assert desk.services()["news-web"].container.shares == ("/mnt/nas/films", "/mnt/music")


def test_an_override_file_is_merged_by_the_rules_of_compose(desk):
    override = """\
services:
  web:
    environment: [MORE=1]
    ports: !override ["81:8080"]
    volumes: ["${OTHER:-./other}:/data"]
    healthcheck: !reset null
    depends_on: {db: {condition: service_started}}
"""
    web = desk.write({"news/compose.override.yml": override}).services()["news-web"]
    assert dict(web.container.environment) == {"MESSAGE": "hello", "MORE": "1"}
    assert ([port.number for port in web.ports], web.check, web.after) == ([81], None, ("news-db",))
    assert desk.mounts("news-web")["/data"] == "/srv/news/other"
    assert (
        desk.write({"news/compose.override.yml": "\nservices: {web: {shm_size: big}}"})
        .mistake()
        .startswith("news/compose.override.yml:2:")
    )


def test_included_and_extended_files_have_their_own_folders_and_variables(desk):
    desk.write(
        {
            "news/compose.yml": "include: [cache/compose.yml]\n"
            "services: {web: {extends: {file: base/a.yml, service: b}, user: '7'}}",
            "news/base/a.yml": "services: {a: {image: reader, env_file: a.env, user: '1'}, "
            "b: {extends: a, volumes: ['./d:/d']}}",
            "news/base/a.env": "FROM=base",
            "news/cache/compose.yml": "services: {cache: {image: 'redis:${V}', volumes: ['./d:/d'], "
            "command: 'a $$b ${MESSAGE}'}}",
            "news/cache/.env": "V=8\nMESSAGE=inner",
        }
    )
    web, cache = (desk.services()[name].container for name in ("news-web", "news-cache"))
    assert (web.environment, web.user) == ((("FROM", "base"),), "7")
    assert (cache.image, cache.command) == ("docker.io/library/redis:8", ("a", "$b", "hello"))
    assert (desk.mounts("news-web"), desk.mounts("news-cache")) == ({"/d": "/srv/news/base/d"}, {"/d": "/srv/news/cache/d"})
    assert len(apps_of(read_inventory(desk.path))["news"].sources) == 6


@pytest.mark.parametrize("text", ["include: [compose.yml]", "services: {a: {extends: b}, b: {extends: a}}"])
def test_a_circle_is_a_mistake(desk, text):
    assert "in a loop" in desk.write({"news/compose.yml": text}).mistake()


def test_a_client_uses_the_network_of_its_tunnel(desk):
    file = "services: {client: {image: a, network_mode: 'service:vpn'}, vpn: {image: b, ports: ['8080:8080']}}"
    client = desk.write({"news/compose.yml": file}).services()["news-client"]
    assert (client.container.network_owner, client.after, format_podman_options(client.container)) == (
        "news-vpn",
        ("news-vpn",),
        (),
    )


def test_an_edit_of_the_inventory_leaves_the_app_as_it_is_written(desk):
    assert APP in add_node_to_inventory(desk.path.read_text(), str(desk.path), "pi4", {})


def test_two_apps_that_mount_one_folder_are_told_that_each_has_its_own(desk):
    file = "services: {%s: {image: a, volumes: ['%s:/data']}}"
    desk.write({"news/compose.yml": file % ("web", "/data/in"), "client/compose.yml": file % ("client", "/data/in/new")})
    client = '[apps.client]\ncompose = "client"\naddress = "news"\nnodes = ["pi1", "pi2"]\n'
    assert "news mounts /data/in/new too, but each has its own files there" in desk.keys(client).warnings()
    assert not desk.keys(client + 'volumes = { "data/in/new" = "news/data/in/new" }').warnings()
    assert desk.mounts("client") == {"/data": "/srv/news/data/in/new"}


def test_a_site_opens_the_port_that_it_names_and_no_other_of_the_loopback(desk):
    desk.write({"news/compose.yml": "services: {web: {image: a, ports: ['127.0.0.1:8000:80', '127.0.0.1:9000:90']}}"})
    assert desk.services()["news-web"].ports == ()
    site = '[addresses.web]\naddress = "192.168.1.9"\n[sites."news.home"]\nservice = "news"\nport = 8000'
    web = desk.keys(site).services()["news-web"]
    assert ([(port.at, port.number) for port in web.ports], web.sites) == ([("192.168.1.60", 8000)], ("http://news.home/",))
    assert "--publish=127.0.0.1:9000:90/tcp" in format_podman_options(web.container)


def test_a_health_check_without_a_test_is_that_of_the_image(desk):
    desk.write({"news/compose.yml": "services: {web: {image: a, healthcheck: {disable: false}}, other: {image: b}}"})
    web, other = desk.services().values()
    assert "ask-the-server" in format_container_unit(web, web.container, "id", (), ("ask-the-server",))
    assert (web.check.every_s, other.check) == (30, None)


@pytest.mark.parametrize(
    ("mount", "source"),
    [
        ("/usr/share/appdata/news:/data", "/srv/news/usr/share/appdata/news"),
        ("/usr/local/news:/data", "/srv/news/usr/local/news"),
        ("/run/media/me/disk:/data", "/srv/news/run/media/me/disk"),
        ("/usr/share/appdata:/data:ro", "/usr/share/appdata"),
        ("/usr/share/zoneinfo:/data", "/usr/share/zoneinfo"),
        ("/var/log/news:/data", "/var/log/news"),
    ],
)
def test_data_below_a_folder_of_the_system_gets_a_volume_or_a_word(desk, mount, source):
    desk.write({"news/compose.yml": f"services: {{web: {{image: a, volumes: ['{mount}']}}}}"})
    assert desk.mounts("news-web") == {"/data": source}
    is_told = "is not replicated or backed up" in str(apps_of(read_inventory(desk.path))["news"].changed)
    assert is_told is not (source.startswith("/srv") or mount.endswith(":ro"))


def test_a_file_with_an_absolute_path_is_brought_to_the_nodes():
    text = "services: {web: {image: a, volumes: ['/opt/site.conf:/site.conf']}}"
    imported = converted(text, {"/opt/site.conf": "listen 80;"}, ConversionTarget("news", "", is_app=True))
    assert imported.files[imported.services[0].files["/site.conf"]] == "listen 80;"
