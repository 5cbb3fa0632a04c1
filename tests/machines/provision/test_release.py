"""A cluster of the released version is upgraded to this one, a Pi at a time, and answers all the while."""

import shutil
import signal
from functools import partial

from picluster.agent.system.control import ask
from picluster.lab.booted.machines import MachineWorld
from picluster.provision.migrations import NEIGHBOUR
from tests.machines.support.stage import machines
from tests.support.package_copy import copy_picluster
from tests.support.releases import RELEASES, unpack_release

LIBRARY = "/opt/picluster/lib/picluster"


class ReleasedWorld(MachineWorld):
    """Its Pis have the software of the release."""

    def _write_shared_layer(self):
        super()._write_shared_layer()
        library = self._shared / LIBRARY.lstrip("/")
        shutil.rmtree(library)
        unpack_release(RELEASES[NEIGHBOUR], library.parent)


def upgrade(stage, name):
    """What `picluster upgrade` does to one node, as far as its agent is concerned."""
    library = stage.pi(name).host_path_of(LIBRARY)
    shutil.rmtree(library)
    copy_picluster(library)
    stage.pi(name).run("systemctl", "restart", "picluster")
    stage.wait_for(name)


def versions(stage):
    """Of all agents, as one of them hears them."""
    nodes = ask(stage.world.run_dir(stage.awaited_holder()), {"do": "status"}, timeout_s=5.0)["status"]["cluster"]["nodes"]
    return {node["name"]: node["version"] for node in nodes}


@machines(kind=ReleasedWorld)
def test_a_released_cluster_is_upgraded_while_it_answers(stage):
    assert set(versions(stage).values()) == {NEIGHBOUR}
    held, (first, second) = stage.awaited_holder(), stage.others()
    stage.play("another Pi is upgraded", lambda: upgrade(stage, first), moves=False)
    mixed = versions(stage)
    assert mixed[held] == NEIGHBOUR != mixed[first]
    stage.play("its address is moved to the new one", lambda: move(stage, first), moves=True)
    stage.play("and back to the old one", lambda: move(stage, held), moves=True)
    kill = partial(stage.machines.signal_agent, held, signal.SIGKILL)
    stage.play("the old holder's agent is killed", kill, moves=True)
    stage.wait_for(held)
    for name in sorted((held, second), key=lambda name: name == stage.holder):
        stage.play("one more is upgraded", partial(upgrade, stage, name), moves=None)
    assert NEIGHBOUR not in versions(stage).values()
    stage.play("all are new: power cut of the holder", lambda: stage.world.cut(stage.awaited_holder()), moves=True)


def move(stage, to):
    stage.request(stage.awaited_holder(), do="move", address="web", to=to)
