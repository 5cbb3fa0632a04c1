"""An `up` touches only what its edit needs, and a start that waits is not repeated."""

from picluster.core.conditions.reasons import Code
from tests.machines.apps.test_slow_starts import count_starts
from tests.machines.cluster.test_worst_days import logs_after_a_failure
from tests.machines.reports import find_reasons, read_services
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import serving
from tests.machines.support.many_apps import ManyApps, registry

HOSTS = ("pi1", "pi2")
UNIT = "container-app0-db.service"
ORDER_AFTER_A_SLEEPER = f"""cd /run/systemd/system; mkdir {UNIT}.d
printf '[Service]\\nType=oneshot\\nExecStart=/bin/sleep 20\\n' >sleeper.service
printf '[Unit]\\nWants=sleeper.service\\nAfter=sleeper.service\\n' >{UNIT}.d/wait.conf
systemctl daemon-reload"""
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


def wait_for_another_unit(stage, apps):
    """The start is neither repeated nor taken for a crash, and the container has its quota only while it runs."""

    def read_quotas():
        return [stage.pi(name).run("systemctl", "show", "--value", "--property=CPUQuotaPerSecUSec", UNIT) for name in HOSTS]

    apps.settle()
    assert read_quotas()[0] == "500ms"
    stage.pi("pi2").run("sh", "-c", ORDER_AFTER_A_SLEEPER)
    with stage.begun("move", "app0", "--to", "pi2") as command:
        stage.until(lambda: find_reasons(stage, "pi2", Code.AWAITS_UNIT), "the wait is reported", 60.0)
        assert command.wait(120) == 0
    apps.settle()
    read_services(stage, code=0)
    assert read_quotas() == ["infinity", "500ms"]
    assert set(count_starts(stage).values()) == {1}
    stage.pi("pi2").run("sh", "-ec", f"rm /run/systemd/system/{UNIT}.d/wait.conf; systemctl daemon-reload")
    stage.picluster("move", "app0", "--to", "pi1", most_s=120.0)
    apps.settle()


def edit_a_variable(stage):
    compose = stage.desk / "app0/compose.yml"
    reloads = count_reloads(stage)
    compose.write_text(compose.read_text().replace("  web:\n", "  web:\n    environment: [COLOUR=red]\n"))
    stage.picluster("up", "--yes", most_s=200.0)
    assert "COLOUR=red" in stage.pi("pi1").run("podman", "inspect", "app0-web")
    assert count_reloads(stage) == reloads + 1


@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_nothing_restarts_for_a_wait_a_variable_or_a_new_app_which_then_survives_its_pi(stage):
    with serving(registry(), stage.world.controller), logs_after_a_failure(stage):
        apps = ManyApps(stage, 1)
        apps.install({"app0": '[apps.app0.services.db]\noptions = ["--cpus=0.5"]'})
        wait_for_another_unit(stage, apps)
        invocations = list_invocations(stage)
        edit_a_variable(stage)
        assert list_invocations(stage) == invocations

        apps = ManyApps(stage, 2)
        apps.write_app("app1")
        stage.picluster("up", "--yes", most_s=300.0)
        assert list_invocations(stage) == invocations

        apps.settle()
        assert apps.after_a_power_cut().keys() == {"app0", "app1"}
