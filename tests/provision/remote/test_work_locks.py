"""Work on a stopped service's data holds its locks, and is refused when the agent has removed them."""

import subprocess
from types import SimpleNamespace

from picluster.agent.system.order_file import StopLockFiles
from picluster.core.model.services import ServiceOrder
from picluster.core.stop_owners import LOCKS_FOLDER_NAME, StopOwner, name_work_lock
from picluster.provision.nodes.calls import LockingShell
from picluster.provision.nodes.requests import call
from picluster.provision.remote.marks import STOP_HAS_ENDED
from picluster.provision.remote.node import do_nothing
from tests.controller.shells import ChildShell
from tests.provision.remote.stage import Pretended

ORDERS = [ServiceOrder(name, 1, stopped=True, owner=StopOwner("a1", "cp", "me")) for name in ("web", "database")]
NAMES = [f"{LOCKS_FOLDER_NAME}/{name_work_lock('a1', order.service)}" for order in ORDERS]


def test_a_shell_command_holds_all_locks(tmp_path):
    locks = StopLockFiles(tmp_path)
    locks.store_orders(ORDERS)

    def start(command, *_arguments, **_options):
        return subprocess.Popen(["sh", "-c", command], stdin=-1, stdout=-1, stderr=subprocess.STDOUT, text=True)

    shell = LockingShell(SimpleNamespace(run=start, exchange=None, close=None), [str(tmp_path / name) for name in NAMES])
    with shell.run("echo began; cat; exit 7", print) as process:
        assert process.stdout.readline() == "began\n"
        assert [locks.remove_locks(order) for order in ORDERS] == [False, False]
    assert process.returncode == 7
    assert locks.remove_locks(ORDERS[1])
    with shell.run("echo began", print) as process:
        assert process.stdout.read() == f"{STOP_HAS_ENDED}\n"
    assert process.returncode == 1


def test_the_program_on_the_node_does_nothing_after_the_stop_has_ended(tmp_path):
    node = Pretended(tmp_path)
    shell = LockingShell(ChildShell(node, lambda _line, _root: (0, ())), [f"/{name}" for name in NAMES])
    try:
        assert [answer["error"] for answer in shell.talk(call(do_nothing).message())] == [STOP_HAS_ENDED]
    finally:
        shell.close()
