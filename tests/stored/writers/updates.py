"""A node on which the release has installed a container and an app, and has then updated both.

    installed/     before the update
    interrupted/   the power failed while the new files were in place
    updated/       after the update
    desk/          the owner's folder after the update

The release plans, makes the offers and exchanges the files. Only systemd and Podman are played.
"""

import hashlib
import importlib
import shutil
import tempfile
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

from release import MINOR, ROOT, find, pick, read_sources, write_files

from picluster.inventory import files as inventory_files
from picluster.provision.facts import FileFact, UnitFact
from picluster.provision.node_context import NodeImage
from picluster.provision.steps import Blob
from picluster.services.updates.record import Side
from picluster.services.updates.system.files import UpdateFiles
from tests.provision.example_nodes import BOOKWORM, MATERIAL, NOW_S
from tests.provision.remote.stage import Pretended

LoadImage, RefreshUnit, Stamp, Write = (
    find(names, "provision") for names in ("LoadImage", "RefreshUnit", "WriteStamp Stamp", "Write")
)
INSTALLED = "/etc/picluster/cluster.toml"
HOME = """[cluster]
name = "home"
[addresses.web]
address = "192.168.1.200"
[nodes.pi1]
[nodes.pi2]
[nodes.pi3]
[volumes.notes]
nodes = ["pi1", "pi2"]
keep = "10 s"
[services.notes]
image = "example.org/notes:1"
address = "web"
ports = ["8080:80"]
volumes = ["notes:/data"]
options = ["--cap-add", "NET_ADMIN"]
environment = { COLOUR = "$colour" }
files = { "/etc/notes.conf" = "notes.conf" }
"""
APP = '[apps.shop]\ncompose = "compose.yml"\naddress = "web"\nnodes = ["pi1", "pi2"]\nkeep = "10 s"\n'
COMPOSE = """services:
  front:
    image: example.org/front:1
    ports: ["8081:80"]
    volumes: ["./files:/files"]
    environment: {COLOUR: $colour}
    user: "1000"
    depends_on: [back]
  back:
    image: example.org/back:1
    volumes: ["tables:/data"]
    command: [db, --quiet]
volumes:
  tables:
"""
UPDATE_ID = "20261118-110640"


def read_desk(colour):
    texts = {"home.toml": HOME + APP * (MINOR >= 4), "compose.yml": COMPOSE, "notes.conf": "$colour\n"}
    write_files(Path("desk"), {name: text.replace("$colour", colour) for name, text in texts.items()})
    path = Path("desk/home.toml")
    return inventory_files.read_for_nodes(path) if MINOR >= 4 else (inventory_files.read_inventory(path), path.read_bytes())


def make_plan(colour, facts, now_s):
    inventory, text = read_desk(colour)
    images = {}
    for reference in (service.container.image for service in inventory.services):
        number = hashlib.sha256(f"{reference} {colour}".encode()).hexdigest()
        images[reference] = NodeImage(reference, number, b"{}", number, (Blob(b"layer"),))
    source = find("SourceFile Source", "provision/node_context")(f"{colour}\n".encode(), 0o644)
    material = replace(MATERIAL, images=images, service_files={"notes.conf": source}, inventory_text=text)
    plan = find("build_node_plan plan_for", "controller/plan")(
        inventory, inventory.node("pi1"), material, facts, now_s=now_s
    )
    return inventory, text, replace(plan, changes=tuple(change for change in plan.changes if change.part == "services"))


def link_image(node, name, step):
    link = node.at(f"/var/lib/picluster/images/{name}")
    link.parent.mkdir(parents=True, exist_ok=True)
    link.symlink_to(f"/var/lib/containers/storage/overlay-images/{step.number}")


def install(node, text, plan):
    """Return the facts afterwards."""
    steps = [Write(INSTALLED, text), *plan.steps]
    node.do(*(replace(step, owner="root:root") for step in steps if isinstance(step, Write)))
    node.do(*(step for step in steps if isinstance(step, Stamp)))
    files = {
        step.path: FileFact(hashlib.sha256(step.content).hexdigest(), step.mode, step.owner, step.content)
        for step in steps
        if isinstance(step, Write)
    }
    for step in (step for step in steps if isinstance(step, LoadImage)):
        link_image(node, step.service, step)
        marker = find("image_marker_path image_marker", "containers/install")(step.service)
        files[marker] = FileFact(step.number, 0o600, "root:root")
    stamps = {step.name: step.value for step in steps if isinstance(step, Stamp)}
    units = {step.name: UnitFact("loaded", "static", "active") for step in steps if isinstance(step, RefreshUnit)}
    return replace(BOOKWORM, files=BOOKWORM.files | files, stamps=stamps, units=BOOKWORM.units | units)


def make_offers(inventory, text, plan, facts):
    if MINOR >= 6:
        deployment = find("UpdatePlanner")(inventory.services).plan([plan], {"pi1": facts})
        return [update._make_offer("pi1", UPDATE_ID) for update in deployment.updates]
    if MINOR == 3:
        [group] = find("groups_of", "updates")(inventory.services)
        held = find("hold_back")([group], plan.changes, facts)[1][group.name]
        return [find("offer_of")(group, held, UPDATE_ID, text, facts.files[INSTALLED].content.decode())]
    [file] = (file for file, source in read_sources().items() if "def _offer(self, update: GroupUpdate" in source)
    module = importlib.import_module(".".join(file.relative_to(ROOT).with_suffix("").parts))
    [make_offer] = (kind._offer for kind in vars(module).values() if hasattr(kind, "_offer"))
    run = SimpleNamespace(new_id=UPDATE_ID, text=text, _facts={"pi1": facts}, _removals={}, _gone=lambda *_: [])
    run._held = SimpleNamespace(apps={})
    return [make_offer(run, update, "pi1") for update in find("updates_of")(inventory, find("Plan", "provision")((plan,)))]


def save(node, name):
    for folder in ("etc/picluster", "etc/systemd", "var/lib/picluster"):
        shutil.copytree(node.at(folder), Path(name, folder), symlinks=True)


def main(scratch):
    node = Pretended(scratch)
    node.play("podman", "")
    node.play("systemctl", "")
    facts = install(node, *make_plan("blue", BOOKWORM, NOW_S)[1:])
    save(node, "installed")
    inventory, text, plan = make_plan("green", facts, NOW_S + 100)
    node.do(Write(INSTALLED, text))
    for step in (step for step in plan.steps if isinstance(step, LoadImage)):
        link_image(node, f"{step.service}.next", step)
    opened = []
    for offer in make_offers(inventory, text.decode(), plan, facts):
        node.do(Stamp(f"update-{offer.name}", pick(offer, "serialize written")()))
        files = UpdateFiles(node.node(), offer.name)
        opened.append((files, pick(files, "switch_version switch")(files.stage(files.take_offer()), Side.NEW)))
    save(node, "interrupted")
    for files, update in opened:
        files.conclude(update, Side.NEW)
    save(node, "updated")


with tempfile.TemporaryDirectory() as folder:
    main(Path(folder))
