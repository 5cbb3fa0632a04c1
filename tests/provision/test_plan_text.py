"""A plan as people read it: nodes that are alike once, and no secret."""

from __future__ import annotations

from picluster.core.texts.amounts import join_with_and
from picluster.provision.plan import EMPTY_VOLUME_NOTICE, RESTART_NOTICE, Change, Detail, NodePlan, Plan
from picluster.provision.plan_text import describe_plan
from picluster.provision.remote.steps.system import Run

STEP = Run("true")
NAME = Change("system", "host name", "is raspberrypi", (STEP,), "-raspberrypi\n+pi{}")
BOOT = Change("system", "/boot/firmware/cmdline.txt", "lacks x", (STEP,), "-a\n+a x", reboot=True)


def named(number: int) -> NodePlan:
    change = Change(NAME.part, NAME.what, NAME.reason, NAME.steps, NAME.diff.format(number))
    return NodePlan(f"pi{number}", (change, BOOT), notes=("apt is busy there",))


def test_nodes_that_are_alike_are_told_once() -> None:
    plan = Plan((named(1), NodePlan("pi4"), named(2), NodePlan("pi5", problem="its disk is too full"), named(3)))
    assert describe_plan(plan) == [
        "pi4: nothing to do",
        "pi5: cannot be changed: its disk is too full",
        "pi1, pi2, pi3: note: apt is busy there",
        "6 changes on 3 of 5 nodes: system; --diff shows more",
        "You will notice:",
        "  pi1, pi2, pi3: a reboot is needed",
    ]


def test_differences_are_told_with_whom_they_are_of() -> None:
    assert describe_plan(Plan((named(1), named(2))), diff=True)[:-2] == [
        "pi1, pi2: the same 2 changes",
        "  system  host name                   is raspberrypi",
        "      pi1:",
        "      -raspberrypi",
        "      +pi1",
        "      pi2:",
        "      -raspberrypi",
        "      +pi2",
        "  system  /boot/firmware/cmdline.txt  lacks x (needs a reboot)",
        "      -a",
        "      +a x",
        "pi1, pi2: note: apt is busy there",
        "4 changes on 2 of 2 nodes",
    ]


def test_one_change_on_one_node() -> None:
    change = Change("agent", "picluster", "is not running", (STEP,))
    assert describe_plan(Plan((NodePlan("pi1", (change,)),)), diff=True) == [
        "pi1: 1 change",
        "  agent  picluster  is not running",
        "1 change on 1 of 1 node",
    ]


def test_what_all_nodes_get_is_named_once_and_what_people_will_notice_comes_last() -> None:
    ssh = Change("ssh", "/etc/ssh/x.conf", "missing", (STEP,), meaning="log in with `picluster ssh NODE`")
    disk = Change("volumes", "disk A1", "is not ours", (STEP,), meaning="everything on it is erased")
    assert describe_plan(Plan((NodePlan("pi1", (NAME, ssh)), NodePlan("pi2", (disk, NAME, ssh))))) == [
        "5 changes on 2 of 2 nodes: host name, ssh, disk A1; --diff shows more",
        "You will notice:",
        "  log in with `picluster ssh pi1`",
        "  pi2: everything on it is erased (disk A1)",
    ]


def test_ten_apps_share_their_notices_and_details_are_shown_on_request() -> None:
    apps = [f"app{number}" for number in range(10)]
    changes = tuple(
        Change("services", f"container-{app}", "differs", (STEP,), meaning=RESTART_NOTICE.format(app)) for app in apps
    )
    notices = (*map(EMPTY_VOLUME_NOTICE.format, apps), "notes stops, and is removed")
    plan = Plan((NodePlan("pi1", changes, notes=(Detail("volumes reserve 3 GB"),)),), notices)
    assert describe_plan(plan) == [
        "10 changes on 1 of 1 node: services; --diff shows more",
        "You will notice:",
        f"  the new volumes {join_with_and(apps)} start empty",
        "  notes stops, and is removed",
        f"  {join_with_and(apps)} are unavailable while they restart",
    ]
    assert {"  services  container-app9  differs", "pi1: note: volumes reserve 3 GB"} <= {*describe_plan(plan, verbose=True)}


def test_nothing_to_do_is_one_line() -> None:
    assert describe_plan(Plan(tuple(NodePlan(f"pi{number}") for number in range(1, 4)))) == ["pi1, pi2, pi3: nothing to do"]


def test_a_long_name_pushes_its_reason_to_the_right() -> None:
    change = Change("packages", "packages " + "x" * 60, "missing", (STEP,))
    assert describe_plan(Plan((NodePlan("pi1", (change, NAME)),)), diff=True)[1:3] == [
        f"  packages  packages {'x' * 60}  missing",
        "  system    host name  is raspberrypi",
    ]
