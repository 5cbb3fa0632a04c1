"""A warning about a busy Pi names the app responsible, and is said once for all Pis that have it."""

from picluster.core.conditions.cluster import list_cluster_problems, list_conditions
from picluster.core.frozen import replace
from picluster.core.model.vitals import Vitals
from tests.core.conditions.snapshots import cluster, once
from tests.support.tables import cases


def using(name, cpu_percent, memory_mb, **fields):
    view = once(name=name, **fields)
    return replace(view, nodes=(replace(view.nodes[0], cpu_percent=cpu_percent, memory_mb=memory_mb), *view.nodes[1:]))


APPS = (using("spin-a", 60, 5, app="spin"), using("spin-b", 38, 5, app="spin"), using("leak", 70, 812))


def board(**readings):
    return {"vitals": Vitals(**readings)}


@cases(
    "snapshot, lines",
    {
        "processor": (cluster(*APPS, pi1=board(load_percent=250)), ["pi1 load: 250 % of its cores; spin uses 98 % CPU"]),
        "memory": (cluster(*APPS, pi1=board(memory_percent=92)), ["pi1 memory: 92 % taken; leak uses 812 MB"]),
        "a bad reading": (
            cluster(*APPS, pi1=board(memory_percent=98)),
            ["pi1 memory: 98 % taken (the kernel is about to kill programs); leak uses 812 MB"],
        ),
        "no app fills the card by being busy": (cluster(*APPS, pi1=board(disk_percent=91)), ["pi1 disk: 91 % full"]),
        "the apps are on another Pi": (cluster(*APPS, pi2=board(load_percent=250)), ["pi2 load: 250 % of its cores"]),
        "an idle app is not blamed": (
            cluster(using("wiki", 2, 30), pi1=board(load_percent=250, memory_percent=92)),
            ["pi1 load: 250 % of its cores; memory: 92 % taken"],
        ),
        "equal warnings": (
            cluster(*APPS, pi1=board(load_percent=1_000), pi2=board(load_percent=210), pi3=board(load_percent=210)),
            ["pi1, pi2 and pi3 load: 210 to 1000 % of its cores; spin uses 98 % CPU on pi1"],
        ),
        "different warnings": (
            cluster(pi1=board(throttled=0x4), pi2=board(throttled=0x40000), pi3=board(throttled=0x4)),
            ["pi1 and pi3 throttling: slowed down now", "pi2 throttling: was slowed down"],
        ),
    },
)
def test_what_the_owner_reads(snapshot, lines):
    assert list(map(str, list_cluster_problems(snapshot))) == lines


def test_programs_still_get_a_condition_for_each_pi():
    snapshot = cluster(pi1=board(load_percent=250), pi2=board(load_percent=250))
    assert [condition.subject for condition in list_conditions(snapshot)] == ["pi1", "pi2"]
