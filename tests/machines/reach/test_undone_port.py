"""After an undone change of a port, the other Pis test the port that runs. A firewall keeps the inventory's port silent."""

import time

from picluster.agent.system.control import fetch_local_status
from picluster.core.model.services import ServiceState
from tests.machines.reach.clients import gets_page
from tests.machines.reach.home import IMAGE, WIKI, _systems, home_of  # noqa: F401
from tests.machines.support.fresh import fresh

SERVICE = f"""[addresses.wiki]
address = "{WIKI}"
[services.wiki]
image = "{IMAGE}"
address = "wiki"
ports = ["8080:8080"]
command = ["sh", "-c", "exec httpd -f -p 8080 -h /bin"]
"""
VERDICT_S = 60
"""The witnesses need less than this to call a way blocked, and the holder to give its app up."""


def read_report(stage, holder):
    """As another Pi has received it."""
    witness = next(name for name in stage.names if name != holder)
    [wiki] = (view for view in fetch_local_status(stage.world.run_dir(witness)).cluster.services if view.name == "wiki")
    return wiki.report_of(holder)


@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_an_app_whose_new_port_was_undone_stays_healthy_behind_ufw(stage):
    with home_of(stage) as home:
        home.inventory.write_text(text := home.inventory.read_text() + SERVICE)
        home.owner.asks("up --yes", 0)
        stage.settled("wiki")
        home.turn_ufw_on(holder := home.find_holder("wiki"))
        stage.until(lambda: gets_page(home.device, WIKI, 8080), "the wiki answers behind ufw")
        home.inventory.write_text(text.replace("8080:8080", "9090:8080").replace("exec httpd", "exit 1; httpd"))
        home.owner.asks("up --yes", 1)
        assert "9090:8080" in home.run(holder, "cat /etc/picluster/cluster.toml")
        stage.until(lambda: read_report(stage, holder).state is ServiceState.RUNNING, "the earlier version runs again")
        end_s = time.monotonic() + VERDICT_S
        while time.monotonic() < end_s:
            report = read_report(stage, holder)
            assert (report.state, report.reasons, report.ports) == (ServiceState.RUNNING, (), (8080,))
            assert gets_page(home.device, WIKI, 8080)
            time.sleep(3)
