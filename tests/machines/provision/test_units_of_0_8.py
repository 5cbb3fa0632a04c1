"""An app that 0.8.0 has installed gets today's units with the upgrade, and keeps them in a rollback."""

import json

from picluster.core.unit_steps import RUNTIME, SCRIPT
from tests.machines.cluster.test_worst_days import Owner, logs_after_a_failure
from tests.machines.provision.test_upgrades import released
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import PORT, serving
from tests.machines.support.many_apps import registry

APP = '[apps.wiki]\ncompose = "wiki"\naddress = "10.77.0.61"\nnodes = ["pi1", "pi2"]\nkeep = "4 s"\nrehearse = false\n'
UNIT = "container-wiki-web.service"


def write_compose(stage, colour):
    common = {"image": f"127.0.0.1:{PORT}/plain:1", "restart": "always"}
    web = {
        "ports": ["8080:8080"],
        "cpus": 1.5,
        "environment": {"COLOUR": colour, "TEXT": '100% \\ "ä"', "DB_PASSWORD": "open-sesame"},
        "volumes": ["./state:/state"],
        "command": ["sh", "-c", "echo >>/starts; serve 8080; exec idle"],
        "depends_on": {"db": {"condition": "service_healthy"}},
    }
    db = {
        "command": ["sh", "-c", "echo >>/starts; serve 5432; exec idle"],
        "healthcheck": {"test": "wget -q -O /dev/null 127.0.0.1:5432/say"},
    }
    (stage.desk / "wiki/compose.yml").write_text(json.dumps({"services": {"web": common | web, "db": common | db}}))


@fresh(3, powered=False, prepared=True, most_s=1200.0)
def test_an_app_restarts_once_for_new_units_and_keeps_its_layers(stage):
    def count_starts():
        """The layers have the count."""
        return [int(owner.asks(f"exec -T wiki/{part} sh -c 'wc -l </starts'", 0)) for part in ("web", "db")]

    def find_holder():
        return stage.pi(stage.settled("wiki-web", most_s=120.0).services[0].runs_on[0])

    def describe_web():
        settings = find_holder().run("systemctl", "show", "--property=ExecStart,CPUQuotaPerSecUSec", UNIT)
        text = owner.asks("exec -T wiki/web sh -c 'printf %s \"$COLOUR $TEXT\"'", 0).strip()
        return [program for program in (RUNTIME, SCRIPT) if program in settings], "USec=1.500000s" in settings, text

    with serving(registry(), stage.world.controller), logs_after_a_failure(stage):
        with released(stage, "0.8.0"):
            owner = Owner(stage)
            (stage.desk / "wiki").mkdir()
            with (stage.desk / "home.toml").open("a") as inventory:
                inventory.write(APP)
            for colour in ("red", "green"):
                write_compose(stage, colour)
                owner.asks("up --yes", 0)
            assert describe_web() == ([SCRIPT], True, 'green 100% \\ "ä"')
            starts = count_starts()
        assert describe_web() == ([RUNTIME], True, 'green 100% \\ "ä"')
        assert count_starts() == [count + 1 for count in starts]

        pi = find_holder()
        pi.run("mv", "/opt/picluster/bin", "/opt/picluster/broken")
        pi.run("systemctl", "restart", UNIT)
        pi.run("mv", "/opt/picluster/broken", "/opt/picluster/bin")
        assert count_starts()[0] == starts[0] + 2

        owner.asks("rollback wiki --yes", 0)
        assert describe_web() == ([RUNTIME], True, 'red 100% \\ "ä"')
        [successor] = {"pi1", "pi2"} - {find_holder().name}
        stage.pi(successor).run("systemctl", "start", UNIT)
        assert stage.pi(successor).run("podman", "ps", "--quiet").strip() == "", "it has no permit"
        owner.asks(f"move wiki --to {successor}", 0)
        assert (find_holder().name, describe_web()[2]) == (successor, 'red 100% \\ "ä"')
