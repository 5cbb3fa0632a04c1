"""Each store of a node is on one list, and each command that removes something deletes it or names it as that list says.

The node is a folder, and its program is the real one. Podman is a stand-in that has no images.
"""

import fcntl
import hashlib
import json
import re
import shutil
from contextlib import nullcontext
from fnmatch import fnmatch
from pathlib import Path
from types import SimpleNamespace

import pytest

import picluster
from picluster.controller.cluster.commands.node_replace import describe_other_losses
from picluster.controller.cluster.retirement import delete_secrets
from picluster.controller.commands.reset import describe_remaining_data
from picluster.controller.edits.remote.notes import record_removed_volumes
from picluster.controller.emptying.commands.survey import fetch_holdings, survey_data_left_behind
from picluster.core.model.containers import Volume
from picluster.core.node_stores import BACKUPS, BUILD_CACHE, BUILD_CONTEXTS, OWNER, REPLICAS, STORES, Fate, identify_entry
from picluster.errors import AccessError, ProvisionError
from picluster.inventory import load
from picluster.provision.facts import FactsQuery
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.node_client import apply_steps, ask_facts, label_steps, undo_provisioning
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.requests import call
from picluster.provision.remote.places import RECORDS
from picluster.provision.remote.steps.files import Write
from picluster.provision.remote.steps.stores import BUILD_LOCK
from picluster.services.builds.install import BuildCache
from picluster.services.builds.pins import Origin, format_manifest
from picluster.services.builds.protocol import name_context
from picluster.services.commands import leftover_data
from picluster.services.install.service_resources import LIST, Leftovers, Listing
from picluster.services.system.image_registry import ImageRegistry, layer_directory
from picluster.volumes.rules.record import Record
from tests.controller.shells import Heard
from tests.provision.remote.stage import OWN, Pretended, Session

STATE = "/var/lib/picluster"
WITHOUT_APP_CONTENT = {
    "names, digests, times and settings": (
        *(f"{STATE}/{name}" for name in ("stamps", "links", "awaited", "disposable", "empty-folders", "first-copies")),
        *(f"{STATE}/{name}" for name in ("log-allowances", "other-names", "packet-rules", "expected-files", "*.json")),
        *(f"{STATE}/{name}" for name in ("manifest.jsonl", "old-addresses")),
        *(f"{STATE}-{name}" for name in ("history", "orders", "rehearsals", "notifier", "nightly", "volumes/records.json")),
        *(f"{STATE}-volumes/_immutable", "/var/lib/apt/periodic/picluster-security-updates"),
    ),
    "the owner's files that picluster has replaced": (f"{STATE}/kept",),
    "keys of sites, which `node remove` deletes with the other secrets": (f"{STATE}-certificates",),
    "mount points": (f"{STATE}-layers",),
}
"""What else picluster keeps below /var. A place with an app's files, variables or data belongs in `STORES` instead."""
PLACES = (
    (r'"(/var/[\w./-]*picluster[\w./-]*)', "{}"),
    (r'(?:state_path\(|ensure_state_directory\([\w.]+, )f?"([\w.-]+)', STATE + "/{}"),
)
HEAD = '[cluster]\nname = "home"\n[nodes.pi1]\n[nodes.pi2]\n[nodes.pi3]\n[addresses.web]\naddress = "192.0.2.5"\n'
APP = '[services.{0}-web]\nimage = "a:1"\naddress = "web"\nvolumes = ["{0}:/data"]\n[volumes.{0}]\nnodes = {1}\n'
REPLICATED = '["pi1", "pi2"]\nkeep = "10 s"'


def list_places():
    for file in Path(picluster.__file__).parent.rglob("*.py"):
        if not {"lab", "cards"} & {*file.parts[-4:-1]}:
            text = file.read_text(encoding="utf-8")
            in_state = [(r"\{STATE\}/([\w.-]+)", STATE + "/{}")] * ("remote" in file.parts)
            for expression, form in (*PLACES, *in_state):
                yield from (form.format(found).rstrip("/.") for found in re.findall(expression, text))


def is_known(place):
    """It is in a store, or on the way to one."""
    others = (pattern for patterns in WITHOUT_APP_CONTENT.values() for pattern in patterns)
    stores = [OWNER.sub("*", store.pattern).rstrip("/") for store in STORES]
    is_inside = any(fnmatch(place, pattern) or fnmatch(place, f"{pattern}/*") for pattern in (*stores, *others))
    return is_inside or any(store.startswith(f"{place}/") for store in stores)


def test_each_place_in_the_source_is_a_store_or_has_nothing_of_an_app():
    places = set(list_places())
    assert {BUILD_CACHE, f"{STATE}/blobs", f"{STATE}/edit.json"} <= places
    assert sorted(place for place in places if not is_known(place)) == [], "add it to picluster/core/node_stores.py"
    assert not any(map(is_known, (f"{STATE}/sources", f"{STATE}-cache", "/var/lib/containers/picluster-more")))


class Pi(Pretended):
    """Also the shell that leads to it."""

    def __init__(self, directory):
        super().__init__(directory)
        (self.programs / "du").symlink_to(shutil.which("du"))
        for name in ("podman", "losetup"):
            self.play(name, "")
        self.is_on = True

    def talk(self, request, blobs=()):
        with Session({"PATH": str(self.programs)}, compiled=True) as session:
            session.send({**request, "root": str(self.root)})
            session.send_blobs(blobs)
            return session.answers()

    def run(self, *_, **__):
        return 1

    def close(self):
        pass

    def apply(self, changes):
        apply_steps(self, "pi1", label_steps(list(changes)), (), "me", lambda _progress: None)

    def fill(self, app):
        """Puts a file into each store, and returns the files by their stores."""
        files = {}
        for store in STORES:
            path = store.pattern.format(container=f"{app}-web", volume=app).replace("*", "update-1").rstrip("/")
            is_file = path.endswith((".btrfs", ".drbd", ".log")) or "/images/" in path
            files[store] = self.put(path if is_file else f"{path}/{app}", f"of {app}")
            if "/images/" in path:
                files[store].unlink()
                files[store].symlink_to(self.programs / "rm")
        return files


@pytest.fixture
def home(tmp_path, monkeypatch):
    """pi1 has something of the apps `shop` and `shop-2` in each store."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    pis = {name: Pi(tmp_path / name) for name in ("pi1", "pi2", "pi3")}

    def connect(node, *_):
        if not pis[node.name].is_on:
            raise AccessError("no answer")
        return pis[node.name]

    with NodePool(connect, Heard().prompts()) as pool:
        yield SimpleNamespace(**pis, pool=pool, shop=pis["pi1"].fill("shop"), other=pis["pi1"].fill("shop-2"))


def list_gone(files):
    return {store for store, file in files.items() if not file.exists()}


def select(*fates, owned=False):
    return {store for store in STORES if store.fate in fates and (OWNER.search(store.pattern) or not owned)}


def test_up_deletes_the_copies_of_a_removed_app_and_no_data(home):
    home.pi1.do(Listing(frozenset({"unit container-shop-web.service"})))
    home.pi1.unit("container-shop-web.service")
    home.pi1.apply(Leftovers("services", frozenset()).plan_changes(ask_facts(home.pi1, FactsQuery(stamps=(LIST,)))))
    assert (list_gone(home.shop), list_gone(home.other)) == (select(Fate.COPY, owned=True), set())


@pytest.mark.parametrize(("images", "stays"), [(("a", "b", "c"), True), (("a", "c"), False), ((), False)])
def test_up_empties_the_build_cache_if_it_has_the_source_of_an_app_that_has_left(home, images, stays):
    source = [home.pi1.put(f"{BUILD_CONTEXTS}/{name_context(image)}/.env", "A=b") for image in "ab"]
    home.pi1.apply(BuildCache("services", images).plan_changes(ask_facts(home.pi1, FactsQuery())))
    assert [path.exists() for path in (*source, home.pi1.at(BUILD_CACHE))] == [stays] * 3
    assert not list(BuildCache("services", images).plan_changes(ask_facts(home.pi1, FactsQuery())))


def test_the_cache_of_a_running_build_stays(home):

    source = home.pi1.put(f"{BUILD_CONTEXTS}/{name_context('a')}/.env", "A=b")
    with home.pi1.at(BUILD_LOCK).open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        with pytest.raises(ProvisionError, match="a build is running"):
            home.pi1.apply(BuildCache("services", ()).plan_changes(ask_facts(home.pi1, FactsQuery())))
    assert source.exists()


def test_a_pi_that_leaves_loses_all_copies_and_no_data(home):
    delete_secrets(home.pi1, "pi1", "", "me", home.pool)
    assert list_gone(home.shop) == list_gone(home.other) == select(Fate.COPY)


def test_reset_deletes_all_but_the_data(home):
    home.pi1.do(Write("/etc/picluster/agent.toml", b"", 0o644, OWN))
    undo_provisioning(home.pi1, "pi1", "me", lambda _progress: None)
    assert list_gone(home.shop) == select(Fate.COPY, Fate.LOG)


def delete_data(home, tmp_path, monkeypatch, name, text=HEAD):
    (tmp_path / "home.toml").write_text(text)
    monkeypatch.setattr(leftover_data, "lock_cluster", lambda *_: nullcontext())
    monkeypatch.setattr(leftover_data, "open_session", lambda *_: nullcontext(home))
    assert leftover_data.delete_leftover_data(tmp_path / "home.toml", name, dry_run=False, yes=True) == 0


def unmount_replicas(pi):
    """Only a mounted replica shows what is set aside in it."""
    for folder in pi.at(f"{STATE}-volumes").glob("*/kept"):
        shutil.rmtree(folder)


def test_the_data_of_a_removed_app_is_named_and_deleted(home, tmp_path, monkeypatch, capsys):
    unmount_replicas(home.pi1)
    before = list_gone(home.other)
    send(
        home.pi1,
        call(record_removed_volumes, "me", {"shop": Volume("shop", "/srv/shop", ("pi1",), 10)}, (), {"shop": ["shop-web"]}),
    )
    delete_data(home, tmp_path, monkeypatch, "shop")
    assert (list_gone(home.shop), list_gone(home.other)) == (select(Fate.DATA, Fate.LOG), before)
    deleted, _, kept = capsys.readouterr().out.partition("✓")
    for fate, text in ((Fate.DATA, deleted), (Fate.KEPT, kept)):
        for store in select(fate, owned=True) - {*REPLICAS} - before:
            assert store.pattern.partition("*")[0].format(container="shop-web", volume="shop") in text


def test_files_of_a_container_whose_volume_is_unknown_go_only_by_its_own_name(home, tmp_path, monkeypatch, capsys):
    unmount_replicas(home.pi1)
    of_containers = {store for store in select(Fate.DATA, Fate.LOG) if "{container}" in store.pattern}
    delete_data(home, tmp_path, monkeypatch, "shop")
    assert not list_gone(home.shop) & of_containers
    capsys.readouterr()
    delete_data(home, tmp_path, monkeypatch, None, HEAD + APP.format("shop-2", REPLICATED))
    assert re.findall(r"(?m)^(\S+)  ", capsys.readouterr().out) == ["shop-web"]
    delete_data(home, tmp_path, monkeypatch, "shop-web")
    assert list_gone(home.shop) >= of_containers


def test_a_container_that_got_another_volume_keeps_its_files(home, tmp_path, monkeypatch):
    unmount_replicas(home.pi1)
    send(
        home.pi1,
        call(
            record_removed_volumes, "me", {"shop": Volume("shop", "/srv/shop", ("pi1",), 10)}, (), {"shop": ["shop-2-web"]}
        ),
    )
    before = list_gone(home.other)
    delete_data(home, tmp_path, monkeypatch, "shop", HEAD + APP.format("shop-2", REPLICATED))
    assert list_gone(home.other) == before


PLANS = {
    "node remove": lambda pool, inventory: survey_data_left_behind(
        pool, inventory, "pi1", fetch_holdings(pool, inventory.nodes), moved=["shop"]
    ),
    "node replace": lambda pool, inventory: describe_other_losses(pool, inventory, "pi1"),
    "reset": lambda pool, inventory: describe_remaining_data(pool, inventory, inventory.node("pi1")),
}


@pytest.mark.parametrize("verb", PLANS)
def test_the_plan_names_each_piece_of_data_once(home, verb):
    """`shop-2` has left pi1, and only the replica of `shop` is used."""
    lines = PLANS[verb](home.pool, load(HEAD + APP.format("shop", REPLICATED), "home.toml"))
    named = [identify_entry(line.rpartition(", in ")[2]) for line in lines if ", in /" in line]
    expected = [(store, "shop") for store in select(Fate.DATA, Fate.KEPT, owned=True) - {*REPLICAS}]
    expected += [*((store, "shop-2") for store in select(Fate.DATA, Fate.KEPT, owned=True)), (BACKUPS, "")]
    found = [(entry.store, entry.volume or entry.container.removesuffix("-web")) for entry in named]
    assert sorted(found, key=str) == sorted(expected, key=str)
    assert any(line.startswith("  shop: written by a failed update") for line in lines)


@pytest.mark.parametrize("verb", PLANS)
def test_the_plan_is_silent_about_a_pi_whose_data_others_have_unless_that_is_unknown(home, verb):
    shutil.rmtree(home.pi1.at("/var/lib/containers"))
    for folder in home.pi1.at("/var/lib").glob("picluster-*"):
        shutil.rmtree(folder)
    for path in (f"{STATE}-volumes/shop.btrfs", f"{BACKUPS.pattern}/config", "/srv/shop/.replaced-all-1/file"):
        home.pi1.put(path, "data")
    home.pi1.put("/var/lib/containers/picluster-layers/shop-web/managed", "a mark")
    home.pi1.at(f"{STATE}-containers/shop-web/cache").mkdir(parents=True)
    inventory = load(HEAD + APP.format("shop", REPLICATED) + '[backup]\nto = "pi1"\n', "home.toml")
    assert "cannot be listed" in "".join(PLANS[verb](home.pool, inventory)), "the replica is not mounted"
    for pi in (home.pi1, home.pi2):
        pi.put(f"{STATE}-volumes/shop/turn", "2")
    assert PLANS[verb](home.pool, inventory) == []
    home.pi1.talk = lambda *_: [{"kind": "failed", "error": "its card cannot be read"}]
    assert "cannot be asked" in "".join(PLANS[verb](home.pool, inventory))


@pytest.mark.parametrize(("verb", "is_named"), [("node remove", False), ("node replace", True), ("reset", True)])
def test_what_is_set_aside_in_a_volume_without_replicas_is_named_unless_that_moves(home, verb, is_named):
    home.pi1.put("/srv/shop/.replaced-all-restore-1/file", "it is in no backup")
    lines = PLANS[verb](home.pool, load(HEAD + APP.format("shop", '["pi1"]'), "home.toml"))
    assert any(line.endswith("/srv/shop/.replaced-all-restore-1") for line in lines) == is_named


@pytest.mark.parametrize(
    ("current", "has_copy", "is_on", "is_named"),
    [
        ("pi1 pi2", True, True, False),
        ("pi1", True, True, True),
        ("pi1 pi2", False, True, True),
        ("pi1 pi2", True, False, True),
    ],
)
def test_a_replacement_names_the_only_current_replica(home, current, has_copy, is_on, is_named):
    home.pi1.put(RECORDS, json.dumps({"shop": Record(3, 2, "pi1", tuple(current.split()), "id").plain()}))
    if has_copy:
        home.pi2.put(f"{STATE}-volumes/shop/turn", "2")
    home.pi2.is_on = is_on
    lines = PLANS["node replace"](home.pool, load(HEAD + APP.format("shop", REPLICATED), "home.toml"))
    assert any("shop: its newest changes" in line for line in lines) == is_named


def test_deleted_data_takes_the_built_images_out_of_the_computers_cache(home, tmp_path, monkeypatch):
    """Those of `shop` go, also one that no note names. `shop-2` and another cluster keep theirs, and the base of all."""
    cache = ImageRegistry(layer_directory())

    def add(content):
        cache.add(content)
        return {"digest": f"sha256:{hashlib.sha256(content).hexdigest()}"}

    def build(name):
        layers = [add(b"base"), add(f"secret of {name}".encode())]
        return add(format_manifest(add(f'{{"name": "{name}"}}'.encode()), layers, Origin("source"), 0))["digest"]

    digests = {name: build(name) for name in ("shop 1", "shop 2", "shop 3", "shop-2 1", "shop-2 2", "far 1", "far 2")}
    for cluster, apps in (("home", ("shop", "shop-2")), ("far", ("far",))):
        notes = {f"localhost/{app}:built": digests[f"{app} 2"] for app in apps}
        notes |= {f"localhost/{app}:built earlier": digests[f"{app} 1"] for app in apps}
        (tmp_path / f"{cluster}.toml").touch()
        (tmp_path / f"{cluster}.images.json").write_text(json.dumps(notes))
        cache.keep_for(tmp_path / f"{cluster}.toml", [digests[f"{apps[-1]} 2"]])
    before = {file.read_bytes() for file in layer_directory().iterdir()}
    unmount_replicas(home.pi1)
    text = HEAD + APP.format("shop-2", REPLICATED).replace("a:1", "localhost/shop-2:built")
    delete_data(home, tmp_path, monkeypatch, "shop", text)
    gone = before - {file.read_bytes() for file in layer_directory().iterdir()}
    assert {content for content in gone if not content.startswith(b"{")} == {b"secret of shop %d" % n for n in (1, 2, 3)}
    assert len(gone) == 9, "each with its manifest and configuration"
