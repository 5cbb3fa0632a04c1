"""An `up` touches only what its edit needs."""

from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import serving
from tests.machines.support.many_apps import ManyApps, registry

UNITS = ("picluster", "picluster-companion", "picluster-executor", "picluster-volumes", "container-app0-db")


def list_invocations(stage):
    return {
        (node, unit): stage.pi(node).run("systemctl", "show", "--value", "--property=InvocationID", unit)
        for node in stage.names
        for unit in UNITS
        if node == "pi1" or unit.startswith("picluster")
    }


def count_reloads(stage):
    return stage.pi("pi1").run("journalctl", "--boot", "_PID=1").count("Reloading finished")


@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_no_daemon_restarts_for_a_variable_or_for_a_new_app_which_then_survives_its_pi(stage):
    compose = stage.desk / "app0/compose.yml"
    with serving(registry(), stage.world.controller):
        ManyApps(stage, 1).install()
        invocations = list_invocations(stage)
        reloads = count_reloads(stage)

        compose.write_text(compose.read_text().replace("  web:\n", "  web:\n    environment: [COLOUR=red]\n"))
        stage.picluster("up", "--yes", most_s=200.0)
        assert "COLOUR=red" in stage.pi("pi1").run("podman", "inspect", "app0-web")
        assert list_invocations(stage) == invocations
        reloads_for_edit = count_reloads(stage) - reloads

        apps = ManyApps(stage, 2)
        apps.write_app("app1")
        stage.picluster("up", "--yes", most_s=300.0)
        assert list_invocations(stage) == invocations

        apps.settle()
        assert apps.after_a_power_cut().keys() == {"app0", "app1"}
        assert reloads_for_edit == 1
