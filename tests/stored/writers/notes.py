"""The orders and marks on a node's card; and since 0.8.0 an owner's folder, with the record of what it has applied."""

import importlib
import shutil
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

from release import MINOR, find, write_files

FILES = {
    "home.toml": """cluster.name = "home"
addresses.web.address = "192.168.1.200"
nodes = { pi1 = {}, pi2 = {}, pi3 = {} }
apps.shop = { compose = "compose.yml", address = "web", nodes = ["pi1", "pi2"], keep = "10 s" }
[services.notes]
image = "example.org/notes:1"
address = "web"
environment = { COLOUR = "blue" }
options = ["--cap-add", "NET_ADMIN"]
files = { "/etc/notes.conf" = "notes.conf" }
secrets = { "/run/secrets/word" = "word" }
""",
    "compose.yml": """services:
  front: {image: example.org/front:1, ports: ["8081:80"], volumes: ["./files:/files"], environment: {COLOUR: blue}}
""",
    "notes.conf": "blue\n",
}
SECRETS = {"controller": "example\n", "cluster.key": "5c0f" * 16 + "\n", "word": "example\n"}
"""The digests of files depend on the controller's key. These stand in for the real keys."""


def write_orders():
    order, mark, place = find("ServiceOrder"), find("AppMark"), find("AppPlace")
    file = find("OrderFile")(Path("service-orders").absolute(), "home")
    marks = (mark(f"app-{one.value}", one, "anna@old.lan", 1_795_000_000) for one in place)
    file.store([order("notes", 7, True, True), order("shop-front", 8, False), *marks])
    file.close()


def write_applied():
    desk = Path("/srv/desk")
    desk.mkdir()
    importlib.import_module("tests.controller.keys.home").Home(desk, FILES, {"word": ""})
    write_files(desk / "home.secrets", SECRETS)
    (desk / "home.secrets/notify.json").unlink()
    inventory, text = find("read_for_nodes")(desk / "home.toml")
    session = SimpleNamespace(path=desk / "home.toml", secrets=find("open_secrets")(desk / "home.toml"))
    material = find("prepare_material")(session, inventory, text, print, dry_run=False)
    pinned = {"example.org/notes:1": "sha256:" + "1" * 64}
    folder = find("LocalFolder")(session.secrets, inventory, text, material, lambda: pinned, find("IfOutdated").STOP)
    copy = folder.read()
    folder.store(copy.build_records(copy.choose_newest([]))[1] if MINOR >= 9 else replace(copy.asked, serial=1))
    write_files(Path("desk"), FILES)
    write_files(Path("secrets"), SECRETS)
    shutil.copy(desk / "home.secrets/applied.json", "secrets")


write_orders()
if MINOR >= 8:
    write_applied()
