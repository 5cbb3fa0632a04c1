"""Spoilt data comes back from another Pi: backed up, restored, rehearsed, and backed up by whoever runs the service."""

import time

from tests.machines.cluster.reports import ask_json, find_successor
from tests.machines.reports import parse_json
from tests.machines.support.fresh import fresh, new, put_cards_in

STACK = """
[volumes.pages]
nodes = ["pi1", "pi2"]
keep = "4 s"
size_mb = 150

[services.pages]
unit = "pages.service"
address = "web"
files = { "/etc/systemd/system/pages.service" = "pages.unit" }
volumes = ["pages"]
check = { http = "http://localhost:8123/first/page", every_s = 1 }

[backup]
to = "pi3"
"""
UNIT = """[Service]
ExecStart=/usr/bin/python3 -m http.server 8123 --directory /srv/pages
RuntimeDirectory=pages
User=nobody
"""
FILL = """cd /srv/pages && mkdir -p first && echo one >first/page && head -c 300000 /dev/urandom >numbers
ln -sf numbers link && chmod 4711 numbers && chown nobody first"""
SPOIL = "cd /srv/pages && rm -r numbers link && echo other >first/page && touch new"
CONTENT = "cd /srv/pages && find . -printf '%p %m %u %s %T@ %l\\n' | sort && find . -type f | sort | xargs sha256sum"


@fresh(3, powered=False, most_s=400.0)
def test_lost_data_comes_back_from_another_node(stage):
    new(stage)
    put_cards_in(stage, *stage.names)
    inventory = stage.desk / "home.toml"
    at = time.strftime("%H:%M", time.gmtime(time.time() + 12 * 3_600))  # a nightly backup would add a version
    inventory.write_text(f'{inventory.read_text()}{STACK}at = "{at}"\n')
    (stage.desk / "pages.unit").write_text(UNIT)
    first = stage.pi("pi1").host_path_of("/srv/pages/first")
    first.mkdir(parents=True)
    (first / "page").write_text("from the beginning")
    stage.picluster("up", "--yes", most_s=300.0)
    stage.until(lambda: runs_on(stage), "the service runs", 60.0)
    node = runs_on(stage)

    def shell(line):
        return stage.pi(node).run("sh", "-c", line)

    shell(FILL)
    before = shell(CONTENT)
    assert "✓ pages" in stage.picluster("backup", most_s=120.0).text
    shell(SPOIL)
    stage.picluster("restore", "pages", "--yes", most_s=120.0)
    assert shell(CONTENT) == before
    assert runs_on(stage) == node

    # A second copy passes its check beside the first one, on the same port, and leaves nothing.
    assert "✓ pages" in stage.picluster("rehearse", "pages", most_s=120.0).text
    assert "picluster-rehearsal" not in shell("cat /proc/mounts; ls /run /run/systemd/system; systemctl list-units --all")

    # Whoever takes the service over goes on with its versions.
    stage.until(lambda: find_successor(stage, "pages"), "there is a copy", 60.0)
    stage.world.cut(node)
    stage.until(lambda: runs_on(stage) not in ("", node), "it runs on the other node", 60.0)
    assert "✓ pages" in stage.picluster("backup", "pages", code=None, most_s=120.0).text
    [pages] = ask_json(stage, "backup", "--list", code=None, most_s=120.0)["services"]
    assert pages["node"] != node
    assert [version["before_restore"] for version in pages["versions"]] == [False, True, False]

    # A start that an unfinished restore blocks is no crash, and names its fix.
    node, status = pages["node"], ask_json(stage, "status", code=None)
    assert max(address["last_move"]["start_ms"] for address in status["cluster"]["addresses"]) > 0
    shell("touch /srv/pages/.picluster-restoring && systemctl stop pages")
    stage.until(lambda: ("restore-unfinished", "picluster restore pages") in fixes(stage), "the cause is shown", 60.0)
    stage.picluster("restore", "pages", "--yes", most_s=120.0, code=None)
    stage.until(lambda: runs_on(stage) == node, "it runs again", 30.0)


def fixes(stage):
    conditions = ask_json(stage, "status", code=None)["conditions"]
    print(*(found["text"] for found in conditions), sep="\n")
    return [(reason["code"], found["command"]) for found in conditions for reason in found["reasons"]]


def runs_on(stage):
    said = stage.picluster("services", "--json", code=None)
    services = parse_json(said.text) if "[" in said.text else []
    return "".join(services[0]["runs_on"]) if services else ""
