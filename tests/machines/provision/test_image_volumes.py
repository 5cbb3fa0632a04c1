"""The VOLUME of an image in `[services]` survives a power cut, also if 0.9.0 has kept it on one Pi."""

import json
import re
import urllib.request

from tests.machines.provision.test_upgrades import ANSWER_S, COMMAND_S, released, run
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import ENDS, PORT, USER, Images, serving
from tests.machines.support.plans import list_planned_changes

ADDRESSES = {"notes": "10.77.0.101", "diary": "10.77.0.102", "later": "10.77.0.103"}
LINE = "[ -s /data/id ] || /bin/busybox cat /proc/sys/kernel/random/uuid >/data/id; /bin/busybox sync /data/id; "
LINE += ENDS.format("/bin/busybox httpd -f -p 8080 -h /data")


def format_service(name):
    keys = f'image = "127.0.0.1:{PORT}/notes:{name}"\naddress = "{name}"\nports = ["8080"]\nports_at = "address"'
    return f'\n[addresses.{name}]\naddress = "{ADDRESSES[name]}"\n[services.{name}]\n{keys}\n'


def read_id(stage, name):
    try:
        with stage.world.controller.enter(), urllib.request.urlopen(f"http://{ADDRESSES[name]}:8080/id", timeout=2) as page:
            return page.read().decode()
    except OSError:
        return ""


def until_served(stage, ids):
    stage.until(lambda: {name: read_id(stage, name) for name in ids} == ids, f"the services have {ids}", ANSWER_S)


def move(stage, name, node):
    stage.until(lambda: stage.picluster("move", name, "--to", node, code=None).code == 0, f"{name} on {node}", ANSWER_S)
    stage.until(lambda: read_id(stage, name), f"{name} answers", ANSWER_S)


@fresh(3, powered=False, prepared=True, most_s=1200.0)
def test_the_data_of_an_image_survives_an_upgrade_from_0_9_0_and_a_power_cut(stage):
    images, inventory, today = Images(), stage.desk / "home.toml", stage.environment
    settings = {"User": str(USER), "Cmd": ["/bin/busybox", "sh", "-c", LINE], "Volumes": {"/data": {}}}
    for name in ADDRESSES:
        images.put(name, images._layer(name), settings)
    with serving(images, stage.world.controller):
        with released(stage, "0.9.0", format_service("notes") + format_service("diary")):
            for name, node in (("notes", "pi2"), ("notes", "pi1"), ("diary", "pi1"), ("diary", "pi2")):
                move(stage, name, node)  # each Pi gets files of its own
            ids = {name: read_id(stage, name) for name in ("notes", "diary")}
            stage.environment = today
            refused = stage.picluster("upgrade", "--yes", code=2, most_s=COMMAND_S)
            until_served(stage, ids)
            words = " ".join(refused.screen.split())
            [advised] = re.findall(r'(\[volumes\.diary\S*) with (nodes = \[.*?\]) and (keep = ".*?")', words)
            inventory.write_text(inventory.read_text() + "\n".join(advised) + "\n")
        until_served(stage, ids)
        assert stage.pi("pi2").run("cat", "/var/lib/picluster-containers/notes/data/id") not in ("", ids["notes"])

        inventory.write_text(inventory.read_text() + format_service("later"))
        run(stage, "up", "--yes")
        ids["later"] = read_id(stage, "later")
        assert (len(set(filter(None, ids.values()))), list_planned_changes(stage)) == (3, [])
        for dead in ("pi1", "pi2"):
            stage.settled(*ids)
            stage.until(
                lambda: all(one["takeover"]["successor"] for one in json.loads(run(stage, "services", "--json"))),
                "each has a successor",
                ANSWER_S,
            )
            stage.world.cut(dead)
            until_served(stage, ids)
            stage.world.boot_all()
