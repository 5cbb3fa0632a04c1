"""No value of a container is where an ordinary user of a node, or a reader of output, would see it."""

from types import SimpleNamespace

import pytest

from picluster.agent.install.agent import INVENTORY
from picluster.cli.main import main
from picluster.controller.cluster.installed_inventory import find_installed_services, find_installed_services_except
from picluster.controller.edits.holdings import Holdings
from picluster.controller.edits.outdated_copies import IfOutdated
from picluster.controller.plan.commands.local_copy import LocalFolder
from picluster.controller.plan.commands.node_material import prepare_material
from picluster.core.private_values import HIDDEN, parse_values, reveal_in_order
from picluster.errors import InventoryError
from picluster.inventory.files import read_for_nodes
from picluster.inventory.stored import StoredInventory, load_installed, read_installed
from picluster.provision.remote.node import Node
from picluster.provision.remote.steps.files import Write
from picluster.provision.remote.steps.system import WriteStamp
from picluster.provision.secrets import open_secrets
from picluster.provision.versions import stamp_name
from picluster.runtime.rules.podman_arguments import build_arguments
from picluster.runtime.system.private_values import reveal_settings
from picluster.runtime.unit_settings import SETTING, format_settings_lines, replace_in_settings
from picluster.services.containers.install import unit_path
from picluster.services.containers.private_values import collect_all_values, load_revealed, reveal_inventory, values_path
from picluster.services.layers.update_notices import list_recreated_services
from picluster.services.rehearsals.system.installed_settings import find_installed_service
from picluster.services.updates.items import FileItem
from picluster.services.updates.planner import UpdatePlanner
from picluster.services.updates.system.files import UpdateFiles
from picluster.services.updates.system.migrations import hide_values_in_units, read_installed_values
from tests.controller.keys.home import Edition, make_cards, run_up
from tests.podman import settings_of
from tests.provision.remote.stage import Pretended
from tests.services.private.example import MARK, Example

SERVICES = ("box", "notes-web", "notes-db")
ROOT_ONLY = "/var/lib/picluster/"


@pytest.fixture
def example(tmp_path):
    return Example(tmp_path)


def list_marked_files(node):
    return sorted(path for path, file in node.files.items() if MARK.encode() in (file.content or b""))


def describe_plans(edition, nodes):
    changes = (change for plan in edition.survey(nodes)[0] for change in plan.changes)
    return "\n".join(f"{change.what} {change.reason} {change.meaning} {change.diff}" for change in changes)


def plan_updates(edition, nodes):
    return UpdatePlanner(edition.inventory.services).plan(*edition.survey(nodes)).updates


def hold(node):
    text = node.files[INVENTORY].content.decode()
    files = {name: node.files.get(values_path(name)) for name in SERVICES}
    values = {name: (0.0, file.content.decode()) for name, file in files.items() if file}
    return Holdings(read_installed(text), text=text, values=values)


def read_settings(node, name, folder):
    """What the runtime makes of the unit."""
    (file := folder / "values").write_bytes(node.files[values_path(name)].content)
    settings = settings_of(node.files[f"/etc/systemd/system/container-{name}.service"].content.decode())
    return reveal_settings(settings._replace(values_file=str(file)))._replace(values_file="")


def store_as_0_9(example):
    inventory, content = read_for_nodes(example.path)
    text = reveal_inventory(StoredInventory.read(content.decode()), collect_all_values(inventory.services)).to_text()
    for node in example.nodes.values():
        node.do(Write(INVENTORY, text.encode()))
        for service in (service for service in inventory.services if values_path(service.name) in node.files):
            lines = node.files[unit_path(service)].content.decode().split("\n")
            reveal = reveal_in_order(parse_values(node.files[values_path(service.name)].content))
            revealed = replace_in_settings(settings_of("\n".join(lines)), reveal)._replace(values_file="")
            settings = "\n".join(format_settings_lines(revealed))
            unit = "\n".join(line for line in lines if not line.startswith(SETTING))
            node.do(Write(unit_path(service), unit.replace("StandardInput=data", settings).encode()))
            del node.files[values_path(service.name)]


def test_values_are_only_in_root_s_folder_on_the_pis_that_may_run_their_container(example):
    assert list_marked_files(example.nodes["pi3"]) == []
    for node in (example.nodes["pi1"], example.nodes["pi2"]):
        assert [path for path in list_marked_files(node) if not path.startswith(ROOT_ONLY)] == []
        assert {node.files[values_path(name)].mode for name in SERVICES} == {0o600}
        digest = example.find_service("notes-web").layer.settings.encode()
        assert [path for path, file in node.files.items() if digest in (file.content or b"")] == [values_path("notes-web")]


def test_the_nodes_inventory_keeps_the_owner_s_lines(example):
    own, stored = example.path.read_text().split("\n"), read_for_nodes(example.path)[1].decode().split("\n")
    for line in ("[services.box.environment]  # a comment stays", 'EMPTY = ""'):
        assert stored.index(line) == own.index(line) + 1, "only the format comes before them"


def test_the_runtime_gets_every_value_back(example):
    web, db, box = (read_settings(example.nodes["pi1"], name, example.folder) for name in ("notes-web", "notes-db", "box"))
    words = {
        f"--env=SFTP_USERS={MARK}-e",
        f"--label=owner={MARK}-b",
        f'--entrypoint=["start", "{MARK}-b"]',
        "--label=empty=",
    }
    assert words <= {*build_arguments(web)}
    assert web.command == ["serve", "--as", f"{MARK}-a"]
    assert web.layer.digest == example.find_service("notes-web").layer.settings
    assert db.ready == db.health == ["ask", f"{MARK}-b"]
    assert [word for word in build_arguments(box) if "TWICE" in word][-1] == f"--env=TWICE={MARK}-later"
    assert HIDDEN not in repr((web, db, box))


@pytest.mark.parametrize("content", [None, b"", b"\0\0", b"{}"])
def test_a_container_does_not_start_without_its_values(example, content):
    settings = settings_of(example.nodes["pi1"].files["/etc/systemd/system/container-box.service"].content.decode())
    if content is not None:
        (example.folder / "values").write_bytes(content)
    with pytest.raises(OSError, match="missing or damaged"):
        reveal_settings(settings._replace(values_file=str(example.folder / "values")))


def test_no_plan_shows_a_value(example):
    assert MARK not in describe_plans(Edition(example.path), make_cards())
    example.edit("notes/.env", f"={MARK}", f"={MARK}{MARK}")
    example.edit("notes/compose.yml", "PLAIN", "OTHER")
    plans = describe_plans(Edition(example.path), example.nodes)
    assert MARK not in plans
    assert '+OTHER = "<hidden>"' in plans


@pytest.mark.parametrize("options", [(), ("--expand",), ("--json",)])
def test_check_shows_no_value_from_a_file_of_variables(example, capsys, options):
    assert main(["check", str(example.path), *options]) == 0
    said = "".join(capsys.readouterr())
    assert [letter for letter in "abcde" if f'{MARK}-{letter}"' in said or f"{MARK}-{letter}\\" in said] == []
    assert ('"written"' in said) is (options == ("--json",))


def test_an_edited_value_is_an_update_that_recreates_only_its_container(example):
    example.edit("notes/more.env", MARK, "other")
    example.edit("home.toml", "services.db.environment", "services.db.stop_s = 9\nservices.db.environment")
    edition = Edition(example.path)
    [update] = plan_updates(edition, example.nodes)
    assert values_path("notes-web") in {step.path for step in update.list_steps() if isinstance(step, Write)}
    versions = [change.version for change in update.changes["pi1"] if change.version]
    assert [service.name for service in list_recreated_services(versions)] == ["notes-web"]
    run_up(edition, example.nodes)
    assert "--env=SFTP_USERS=other-e" in build_arguments(read_settings(example.nodes["pi2"], "notes-web", example.folder))


def test_the_file_goes_with_the_last_value(example):
    example.edit("home.toml", f'services.db.environment.OVERRIDE = "{MARK}-override"', "")
    example.edit("notes/compose.yml", 'ask, "${CLAIM}"', "ask")
    run_up(Edition(example.path), example.nodes)
    assert values_path("notes-db") not in example.nodes["pi1"].files


def test_edited_values_wait_while_a_new_card_gets_those_of_the_pis(example):
    example.edit("notes/more.env", MARK, "other")
    example.edit("home.toml", f"{MARK}-joined", "other")
    inventory, content = read_for_nodes(example.path)
    installed = find_installed_services(map(hold, example.nodes.values()), content, inventory=inventory)
    assert sorted(installed.differences) == ["services.box", "services.notes-web"]
    edition = Edition(example.path, installed)
    assert plan_updates(edition, example.nodes) == ()
    nodes = {**example.nodes, "pi2": make_cards()["pi2"]}
    assert MARK not in describe_plans(edition, nodes)
    run_up(edition, nodes)
    for path in (INVENTORY, *map(values_path, SERVICES), *map(unit_path, edition.inventory.services)):
        assert nodes["pi2"].files[path].content == nodes["pi1"].files[path].content


def test_up_of_one_app_leaves_the_values_of_others(example):
    example.edit("notes/more.env", MARK, "other")
    example.edit("home.toml", f"{MARK}-joined", "other")
    installed = find_installed_services_except(["box"], map(hold, example.nodes.values()), *read_for_nodes(example.path))
    assert [update.subject for update in plan_updates(Edition(example.path, installed), example.nodes)] == ["box"]


def test_the_owner_s_values_stand_in_if_no_pi_has_any_and_a_placeholder_is_never_installed(example):
    example.edit("home.toml", "example/box:1", "example/box:2")
    inventory, content = read_for_nodes(example.path)
    installed = find_installed_services([hold(example.nodes["pi3"])], content, inventory=inventory)
    assert plan_updates(Edition(example.path, installed), example.nodes) == ()
    example.edit("home.toml", "TWICE = ", "THRICE = ")
    example.edit("home.toml", "LINES = ", "OTHER = ")
    with pytest.raises(InventoryError, match="turn on the service's Pis"):
        Edition(example.path, installed)


def test_another_copy_of_the_folder_can_tell_that_a_value_has_changed(example):
    def read_digests():
        inventory, content = read_for_nodes(example.path)
        session = SimpleNamespace(path=example.path, secrets=open_secrets(example.path))
        material = prepare_material(session, inventory, content, lambda _text: None, dry_run=False)
        return LocalFolder(session.secrets, inventory, content, material, dict, IfOutdated.STOP).read().own

    before = read_digests()
    example.edit("notes/more.env", MARK, "other")
    assert [name for name, digest in read_digests().items() if before[name] != digest] == ["the variables of notes-web"]


def test_up_cleans_up_after_0_9_without_an_update(example):
    store_as_0_9(example)
    assert INVENTORY in list_marked_files(example.nodes["pi3"])
    edition = Edition(example.path)
    assert not any(change.version for plan in edition.survey(example.nodes)[0] for change in plan.changes)
    assert MARK not in describe_plans(edition, example.nodes)
    run_up(edition, example.nodes)
    assert [path for node in example.nodes.values() for path in list_marked_files(node) if ROOT_ONLY not in path] == []


def test_a_rollback_to_a_unit_of_0_9_hides_its_values(example):
    node, path = example.nodes["pi1"], "/etc/systemd/system/container-notes-web.service"
    unit, values = node.files[path].content, node.files[values_path("notes-web")].content
    (installed := example.folder / values_path("notes-web")[1:]).parent.mkdir(parents=True)
    installed.write_bytes(values)
    store_as_0_9(example)
    earlier = [FileItem(path, node.files[path].content), FileItem(values_path("notes-web"), None)]
    items = {item.path: item for item in hide_values_in_units(earlier, example.folder)}
    assert items[path].content == unit
    assert (parse_values(items[values_path("notes-web")].content), items[values_path("notes-web")].mode) == (
        parse_values(values),
        0o600,
    )


@pytest.mark.parametrize(
    "setting",
    [
        "command: [migrate, --all]",
        "entrypoint: [migrate]",
        "labels: {team: web}",
        "annotations: {team: web}",
        "healthcheck: {test: [CMD, pg_isready]}",
    ],
)
def test_an_undo_and_a_rollback_hide_nothing_of_a_container_without_private_values(example, setting):
    example.edit(
        "notes/compose.yml", "configs:\n  settings", f"  plain: {{image: example/plain:1, {setting}}}\nconfigs:\n  settings"
    )
    run_up(Edition(example.path), example.nodes)
    model, path = example.nodes["pi1"], "/etc/systemd/system/container-notes-plain.service"
    (root := example.folder / "node").mkdir()
    node = Pretended(root)
    node.at(path).parent.mkdir(parents=True, exist_ok=True)
    node.at(path).write_bytes(model.files[path].content)
    installed = StoredInventory.read(model.files[INVENTORY].content.decode())
    assert UpdateFiles(Node(str(node.at("/"))), "notes").hide_values(installed) == installed
    earlier = [FileItem(path, model.files[path].content)]
    assert list(hide_values_in_units(earlier, node.at("/"))) == earlier
    services = load_revealed(
        installed.to_text(), {"notes-plain": read_installed_values("notes-plain", node.at("/"))}
    ).services
    assert "notes-plain" not in collect_all_values(services)


@pytest.mark.parametrize("has_units_of_0_9", [False, True])
def test_a_node_recognises_its_installed_version_for_a_rehearsal(example, has_units_of_0_9):
    services = load_installed(read_for_nodes(example.path)[1].decode()).services
    if has_units_of_0_9:  # as between an upgrade and the next up
        store_as_0_9(example)
    (root := example.folder / "node").mkdir()
    node, model = Pretended(root), example.nodes["pi1"]
    for service in services:
        node.do(WriteStamp(stamp_name(service.name), model.stamps[stamp_name(service.name)]))
        assert find_installed_service(service, node.at("/var/lib/picluster"), node.at("/")) is None
        for path in {unit_path(service), values_path(service.name)} & model.files.keys():
            node.at(path).parent.mkdir(parents=True, exist_ok=True)
            node.at(path).write_bytes(model.files[path].content)
        assert find_installed_service(service, node.at("/var/lib/picluster"), node.at("/")) == service
