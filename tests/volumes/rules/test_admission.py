"""Which data a program is admitted to, case by case."""

from picluster.volumes.rules.admission import Need, Program, Source, StartVerdict, Unknown, admit
from picluster.volumes.rules.data_marks import DataStamp
from tests.support.tables import cases

START, TRIAL, LATER, WAIT, ASK, LOST = StartVerdict
AWAY, OURS, CERTAIN = Unknown("it is off"), Need("x"), Need("x", ("pi1",))


def data(position="", time_s=0.0, identity="x", **more):
    return DataStamp(identity, position, time_s, **more)


SOURCES = {
    "a new volume begins empty": (None, {"pi1": None}, START, None),
    "one that had data does not": (OURS, {"pi1": None}, LOST, None),
    "nor while a place is away": (OURS, {"pi1": None, "nas": AWAY}, WAIT, None),
    "other data never starts": (CERTAIN, {"pi1": data("1-1", identity="y")}, ASK, None),
    "unless the owner has given ours up for it": (CERTAIN, {"pi1": data(identity="y", replaced=("x",))}, START, "pi1"),
    "data of 0.3.0 equals any": (CERTAIN, {"pi1": data(identity="")}, START, "pi1"),
    "the highest position, whatever the clocks say": (OURS, {"pi1": data("3-9", 9), "nas": data("3-10", 1)}, START, "nas"),
    "the first of equal ones": (OURS, {"pi1": data("3-9"), "nas": data("3-9")}, START, "pi1"),
    "times, if one has no position": (OURS, {"pi1": data("3-9", 1), "nas": data("", 2)}, START, "nas"),
    "the owner, if nothing compares": (OURS, {"pi1": data("3-9"), "nas": data("", 2)}, ASK, "pi1"),
    "a place that is away may be ahead": (OURS, {"pi1": data("3-9"), "nas": AWAY}, WAIT, "pi1"),
    "but not of what a majority knows": (CERTAIN, {"pi1": data("3-9"), "nas": AWAY}, START, "pi1"),
    "a backup that contradicts the majority": (CERTAIN, {"pi1": data("3-9"), "nas": data("4-1")}, ASK, "nas"),
    "later data of another identity": (OURS, {"pi1": data("3-9", 1), "nas": data("1-1", 2, "y")}, ASK, "pi1"),
    "earlier data of another identity": (OURS, {"pi1": data("3-9", 2), "nas": data("9-1", 1, "y")}, START, "pi1"),
    "two identities, and nobody knows which": (Need(), {"a": data("1-1", 2), "b": data("9-1", 1, "y")}, ASK, "a"),
    "an old copy of the disk": (Need("x", ("pi1",), "2-1"), {"pi1": data("1-7")}, ASK, "pi1"),
    "exactly at the floor": (Need("x", ("pi1",), "2-1"), {"pi1": data("2-1")}, START, "pi1"),
}


@cases("need, seen, verdict, name", SOURCES)
def test_which_source_is_taken(need, seen, verdict, name):
    answer = admit(None, need, [Source(*pair) for pair in seen.items()])
    assert (answer.verdict, answer.source and answer.source.name) == (verdict, name)
    assert {one.name for one in answer.others} == {key for key, one in seen.items() if isinstance(one, DataStamp)} - {name}


@cases("need, seen", {name: case[:2] for name, case in SOURCES.items()})
def test_a_consent_takes_the_source_that_it_names_and_no_other(need, seen):
    sources = [Source(*pair) for pair in seen.items()]
    assert all(admit(None, need, sources, one.name).source == one for one in sources)
    assert admit(None, need, sources, "elsewhere") == admit(None, need, sources)


SECOND = Program("two", 20, ("image 2",), frozenset({"one"}))


@cases(
    "program, stamp, verdict",
    {
        "its own data, also by a later number": (SECOND, DataStamp(writer="two", installed=99), START),
        "data without a mark": (SECOND, DataStamp(), START),
        "that of the version which it has replaced": (SECOND, DataStamp(writer="one", installed=10), START),
        "which was installed again elsewhere": (SECOND, DataStamp(writer="one", installed=30), LATER),
        "it has missed an update": (SECOND, DataStamp(writer="three", installed=30), LATER),
        "it was installed later, on a new card": (SECOND, DataStamp(writer="three", installed=10), TRIAL),
        "0.4.0 has installed it later": (Program("two", 20, replaces=None), DataStamp(writer="three", installed=10), START),
        "a backup that has left its image behind": (SECOND, DataStamp(earlier_images=("image 2",)), LATER),
        "a backup of an earlier image": (SECOND, DataStamp(earlier_images=("image 0",)), START),
        "no version is installed": (Program(), DataStamp(writer="one", installed=10), LATER),
    },
)
def test_which_version_may_use_it(program, stamp, verdict):
    assert admit(program, None, [Source("pi1", stamp)]).verdict is verdict
