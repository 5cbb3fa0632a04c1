"""The wording of migrations. Tests on booted Pis look only for the names, paths and commands in these messages."""

from pathlib import Path
from types import SimpleNamespace

from picluster.apps.moves.commands import export_app, move_in
from picluster.apps.moves.commands.moving_group import describe_ending
from picluster.apps.moves.sequence import Ending
from picluster.apps.recipes.commands.keep_choice import describe_keep
from picluster.inventory.files import read_inventory
from tests.apps.compose.test_apps import Desk
from tests.apps.moves.test_leftover_lines import find

KEYS = """keep = "60 s"
[apps.news.timers.fetch]
schedule = "* * * * *"
service = "web"
command = ["fetch"]
[apps.dns]
compose = "dns"
address = "192.168.1.61"
"""
DNS = 'services: {dns: {image: "dnsmasq:2", ports: ["53:53/udp"]}}'
CRON_JOBS = (
    "docker restart cloud-app-1",
    "docker exec cloud-app-1 dump >/backup/db.sql",
    "docker compose -p cloud down",
    "tar czf /backup/a.tgz /home/pi/cloud/data",
)


def list_dns_notes():
    for node, apps in (("", ["dns"]), ("pi1", ["dns"]), ("pi1", ["dns", "news"])):
        group = SimpleNamespace(host=SimpleNamespace(name="old", node=node), projects=apps)
        yield from move_in._describe_dns_outage(group, ["dns"])


def test_the_notes_and_reports_of_a_move(tmp_path, expect):
    inventory = read_inventory(Desk(tmp_path).keys(KEYS).write({"dns/compose.yml": DNS}).path)
    lines = [
        *describe_keep(inventory.services),
        *list_dns_notes(),
        *(describe_ending(ending, "news migrated", "1 port is unchanged") for ending in Ending),
        *(leftover.describe() for job in CRON_JOBS for leftover in find("user", f"0 4 * * * {job}\n")[1]),
        *export_app._describe_left_timers(inventory, ["news"]),
        *export_app._warn_of_stopped_name_servers(inventory, ["dns", "news"]),
    ]
    expect(Path(__file__).with_name("wording.txt"), "\n".join([*lines, ""]))
