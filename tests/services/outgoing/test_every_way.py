"""One folder with marked secrets leaves by every way, with the real shell, find and tar."""

import gzip
import io
import shutil
import tarfile
from pathlib import Path

import pytest

from picluster.apps.moves.commands.folder_exchange import FolderExchange
from picluster.apps.moves.commands.transfer import Transfer
from picluster.apps.moves.folder_matching import FolderPair
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.apps.moves.system.old_data import OldMachine
from picluster.core.frozen import replace
from picluster.core.model.containers import Volume
from picluster.core.system.files import create_file
from picluster.errors import PiclusterError
from picluster.failover.wire.keys import Keyring
from picluster.inventory.apps import apps_of, builds_of
from picluster.inventory.files import read_inventory
from picluster.provision.secrets import make_secrets
from picluster.provision.ssh.keys import make_key_pair
from picluster.services.build_source.source import EntryKind
from picluster.services.build_source.system.context import read_content, read_source
from picluster.services.commands.copy_files import list_upload
from picluster.services.files.system.packing import pack_tree
from picluster.services.mounted_folders.system.source import SeedSource
from picluster.services.outgoing.folder_filter import find_private_files, list_linked_files
from tests.apps.compose.folder import HOME
from tests.apps.moves import test_transfer
from tests.apps.moves.test_transfer import Node, replace_program

pytestmark = test_transfer.pytestmark[1:]
APPS = "".join(
    f'[apps.{name}]\ncompose = "{name}"\naddress = "192.168.1.{number}"\nnodes = ["pi1", "pi2"]\n'
    for number, name in enumerate(("shop", "blog"), 60)
)
SHOP = """services:
  web:
    build: {context: .., dockerfile: shop/Dockerfile, secrets: [token, login]}
    secrets: [mail]
secrets:
  token: {environment: TOKEN}
  login: {file: ./npmrc}
  mail: {file: ./mail.txt}
"""
BLOG = "services:\n  web: {image: blog, secrets: [key]}\nsecrets:\n  key: {file: ./key.txt}\n"
OF_APPS = {
    "shop/.env": "TOKEN=marked-token\n",
    "shop/.env.bak": "OLD_NAME=marked-token\n",
    "shop/npmrc": "marked-login\n",
    "shop/mail.txt": "marked-mail\n",
    "blog/key.txt": "marked-key\n",
}
OF_CLUSTERS = {
    "home.toml": HOME + APPS,
    **dict.fromkeys(("home.toml.old", "home.toml~", ".home.toml.swp", "#home.toml#", "home.secrets.tgz"), "damaged"),
    **dict.fromkeys(("home.images/layer", "home.images.json", "home-pi1.img", "lab/[a] *.images/layer"), "{}"),
    "docs/before the move.toml": HOME.replace("\n", "\r\n"),
    "docs/key.txt": Keyring.fresh(),
    "lab/[a] *.toml": HOME,
    ".cache/picluster/containers/layer": "layer",
}
HARMLESS = {
    "shop/compose.yml": SHOP,
    "shop/Dockerfile": "FROM scratch\nCOPY . /\n",
    "shop/.env.example": "TOKEN=\n",
    "blog/compose.yml": BLOG,
    "blog/.env": "TOKEN=of-the-blog\n",
    "home.html": "welcome",
    "home.tomlin.txt": "a name",
    "www/home.toml": 'title = "Home"\n',
    "www/home.key": "a presentation",
    "lab/[a] b.toml": "other = true\n",
    "etcd/cluster.key": "a key of TLS",
    "etcd/controller": "a program",
    "etcd/config.toml": '[cluster]\nname = "etcd"\nport = 2379\n[nodes.a]\n',
    "etcd/as long as a key": "x" * len(Keyring.fresh()),
    "sshd/controller.pub": "ssh-ed25519 AAAA picluster home\n",
}


class Desk:
    def __init__(self, folder):
        self.folder = folder
        for name, text in (OF_APPS | OF_CLUSTERS | HARMLESS).items():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_bytes(text.encode())
        self.path = folder / "home.toml"
        for inventory in (self.path, folder / "lab/other.toml"):
            make_secrets(inventory, ["pi1"], Keyring.fresh, make_key_pair, create_file)
        shutil.copytree(folder / "home.secrets", folder / "home.secrets.bak")
        shutil.copy(folder / "home.secrets/controller", folder / "docs/id_pi")
        (folder / "lab/other.secrets").rename(folder / "lab/new\nname")
        self.inventory = read_inventory(self.path)
        self.apps = apps_of(self.inventory).values()
        self.private = find_private_files(self.path, self.apps)


@pytest.fixture
def desk(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    replace_program(tmp_path, monkeypatch, "sync", ":")
    return Desk(tmp_path.resolve() / "desk")


def list_archive(content):
    with tarfile.open(fileobj=io.BytesIO(content)) as archive:
        return {entry.name.partition("/")[2] for entry in archive if entry.isfile()}


def list_files(folder):
    return {file.relative_to(folder).as_posix() for file in folder.rglob("*") if file.is_file()}


def read_context(desk, folder):
    [build] = builds_of(desk.inventory).values()
    return read_source(replace(build, context=str(folder)), desk.path, desk.apps)


def by_build(desk, folder):
    source = read_context(desk, folder)
    return {entry.path for entry in source.entries if entry.kind is EntryKind.FILE and list(read_content(source, entry))}


def by_mount(desk, folder):
    return list_archive(gzip.decompress(SeedSource(folder, read_only=False, private=desk.private).pack()))


def by_cp(desk, folder):
    return list_archive(b"".join(pack_tree(list_upload(str(folder), desk.private, follow_link=False))))


def by_copy(desk, folder, ssh=()):
    machine = OldMachine("old", ssh, str(folder))
    found = machine.hold_back(machine.measure_paths(["."], ())[0], folder, desk.private)
    return list_archive(b"".join(machine.stream_archive(found.path, found.held_back)))


def by_copy_from(desk, folder):
    return by_copy(desk, folder, ["sh", "-c"])


def by_migration(desk, folder):
    volume = Volume("v", str(desk.folder.parent / "volume"), ())
    Path(volume.path).mkdir(exist_ok=True)
    transfer = Transfer(DockerHost("old", ()), Node(), volume, [FolderPair("data", str(folder))], desk.private)
    for is_last in (False, True):
        transfer.stage(is_last=is_last)
    return list_files(Path(volume.path, ".incoming/0"))


def by_export(desk, folder):
    return {file.relative_to(folder).as_posix() for file in list_linked_files(folder, desk.private)}


WAYS = [by_build, by_mount, by_cp, by_copy, by_copy_from, by_migration, by_export]


@pytest.mark.parametrize("send", WAYS)
def test_secrets_stay_and_all_else_is_sent(desk, send):
    """A migration continues what the app had under Docker."""
    assert send(desk, desk.folder) == {*HARMLESS, *(OF_APPS if send is by_migration else ())}


@pytest.mark.parametrize("send", WAYS)
def test_a_folder_of_secrets_is_refused(desk, send):
    (desk.folder.parent / "link").symlink_to(desk.folder / "home.secrets")
    for name in ("home.secrets", "home.secrets.bak/hosts", "lab/new\nname", "../link"):
        with pytest.raises(PiclusterError, match="secrets of a cluster, which no app may get"):
            send(desk, desk.folder / name)


@pytest.mark.parametrize("send", [by_mount, by_cp, by_copy])
def test_a_folder_that_only_has_an_apps_secrets_is_sent_on_purpose(desk, send):
    (desk.folder / "blog/keys").mkdir()
    (desk.folder / "blog/key.txt").rename(desk.folder / "blog/keys/key.txt")
    (desk.folder / "blog/compose.yml").write_text(BLOG.replace("./key.txt", "./keys/key.txt"))
    desk.private = find_private_files(desk.path, apps_of(read_inventory(desk.path)).values())
    assert send(desk, desk.folder / "blog/keys") == {"key.txt"}
    assert send(desk, desk.folder / "blog") == {"compose.yml", ".env"}


def test_a_single_file_is_refused_only_if_it_is_the_clusters(desk):
    (desk.folder / "home.secrets/shop.env").write_text("A=1\n")
    for name in ("home.secrets/shop.env", "shop/.env"):
        assert list_upload(str(desk.folder / name), desk.private, follow_link=False).size_bytes
    for name in ("home.secrets/controller", "docs/id_pi", "docs/key.txt", "home.toml.old"):
        with pytest.raises(PiclusterError, match="no app may get"):
            list_upload(str(desk.folder / name), desk.private, follow_link=False)


def test_an_export_follows_no_link_to_a_key(desk):
    (desk.folder / "www/key").symlink_to("../home.secrets/controller")
    (desk.folder / "www/page").symlink_to("../home.html")
    assert by_export(desk, desk.folder / "www") == {"home.toml", "home.key", "page"}


def test_an_export_leaves_the_clusters_files_where_they_were(desk):
    before = list_files(desk.folder)
    by_migration(desk, desk.folder)
    volume = desk.folder.parent / "volume"
    (volume / ".incoming/0").rename(volume / "data")
    (volume / "data/home.html").write_text("edited")
    exchange = FolderExchange(DockerHost("old", ()), "before", desk.private)
    exchange.stage(Node(), Volume("v", str(volume), ()), [FolderPair("data", str(desk.folder))])
    exchange.commit()
    assert (list_files(desk.folder), (desk.folder / "home.html").read_text()) == (before, "edited")


def test_the_plan_says_which_files_stay_out_and_which_are_sent(desk):
    lines = [line.replace(str(desk.folder), "DESK") for line in read_context(desk, desk.folder).describe_secrets()]
    assert lines[2:] == [
        "left out of DESK: blog/key.txt, shop/mail.txt (a secret in a Compose file)",
        "left out of DESK: shop/.env, shop/.env.bak, shop/npmrc (has a secret of a build)",
        "sent from DESK, as by Docker: blog/.env (to keep passwords out of the image, use .dockerignore)",
    ]


def test_a_dockerfile_that_copies_a_secret_by_its_name_is_refused(desk):
    (desk.folder / "shop/Dockerfile").write_text("FROM scratch\nCOPY ./shop/.env /\n")
    with pytest.raises(PiclusterError, match=r"copies shop/\.env, which stays out of images"):
        read_context(desk, desk.folder)
