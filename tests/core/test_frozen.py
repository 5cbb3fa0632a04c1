"""Compares `frozen_dataclass` with the standard library's `dataclass`."""

import copy
import inspect
from dataclasses import FrozenInstanceError, asdict, dataclass, field, replace
from typing import ClassVar

import pytest

from picluster.core import frozen
from picluster.core.frozen import frozen_dataclass


def define_node(decorate):
    @decorate
    class Node:
        limit: ClassVar[int] = 10
        name: str
        port: int = 22
        tags: tuple = field(default_factory=tuple)
        password: str = field(default="", repr=False, compare=False)
        rank: int = field(default=0, kw_only=True)
        title: str = field(init=False)
        notes: list = field(init=False, default_factory=list, hash=False)

        def __post_init__(self):
            object.__setattr__(self, "title", self.name.upper())

    return Node


def derive(base, decorate):
    @decorate
    class Guest(base):
        owner: str = "me"

    return Guest


USES = {
    "defaults": lambda kind: asdict(kind("pi1")),
    "all fields": lambda kind: asdict(kind("pi1", 2, ("a",), "secret", rank=3)),
    "a missing field": lambda kind: kind(),
    "an unknown field": lambda kind: kind("pi1", title="x"),
    "a keyword by position": lambda kind: kind("pi1", 2, (), "", 3),
    "a factory for each value": lambda kind: kind("pi1").notes is kind("pi1").notes,
    "no secret is shown": lambda kind: repr(kind("pi1", password="secret")),
    "equality": lambda kind: [kind("pi1") == other for other in (kind("pi1", password="x"), kind("pi1", rank=1), "pi1")],
    "hash": lambda kind: hash(kind("pi1", password="x")),
    "assignment": lambda kind: setattr(kind("pi1"), "port", 1),
    "deletion": lambda kind: delattr(kind("pi1"), "port"),
    "replace": lambda kind: asdict(replace(kind("pi1", 2), name="pi2")),
    "copy": lambda kind: asdict(copy.deepcopy(kind("pi1", password="x"))),
    "patterns and slots": lambda kind: (kind.__match_args__, kind.__slots__),
    "signature": lambda kind: [(name, given.kind) for name, given in inspect.signature(kind).parameters.items()],
    "a subclass": lambda kind: asdict(derive(kind, frozen_dataclass)("pi1", owner="you")),
    "a subclass of a user": lambda kind: asdict(derive(kind, dataclass(frozen=True))("pi1")),
    "a plain subclass": lambda kind: derive(kind, lambda plain: plain)("pi1") == kind("pi1"),
}


def observe(use, decorate):
    try:
        return use(define_node(decorate))
    except FrozenInstanceError:
        return "frozen"
    except TypeError as error:
        return str(error).partition("Node.__init__()")[2] or error


@pytest.mark.parametrize("use", USES.values(), ids=USES)
def test_it_behaves_as_a_dataclass(use):
    assert observe(use, frozen_dataclass) == observe(use, dataclass(frozen=True, slots=True))


@pytest.mark.parametrize("names", ["", "a", "ab"])
def test_any_number_of_fields_is_compared_and_own_methods_stay(names):
    kind = frozen_dataclass(type("Key", (), {"__annotations__": dict.fromkeys(names, str), "__repr__": lambda _: "hidden"}))
    assert kind(*names) == kind(*names)
    assert (kind(*names) == kind(*names.upper())) is (not names)
    assert hash(kind(*names)) == hash(tuple(names))
    assert repr(kind(*names)) == "hidden"


@pytest.mark.parametrize("decorate", [frozen_dataclass, dataclass(frozen=True), dataclass(frozen=True, kw_only=True)])
@pytest.mark.parametrize("changes", [{}, {"name": "pi2"}, {"rank": 4, "port": None}])
def test_replace_makes_the_same_copy(decorate, changes):
    base = define_node(decorate)

    class WithOwnConstructor(base):
        def __init__(self, **given):
            super().__init__(**given)

    for kind in (base, derive(base, decorate), WithOwnConstructor):
        node = kind(name="pi1", port=2, password="secret", rank=3)
        changed = frozen.replace(node, **changes)
        assert (type(changed), asdict(changed)) == (kind, asdict(replace(node, **changes)))


@pytest.mark.parametrize("name", ["unknown", "title", "limit"])
def test_replace_refuses_what_the_constructor_does_not_take(name):
    with pytest.raises((TypeError, ValueError), match=name):
        frozen.replace(define_node(frozen_dataclass)("pi1"), **{name: 1})


def test_a_result_is_cached_for_the_same_object_and_not_for_an_equal_one():
    derive = frozen.cache_by_identity(list)
    one, equal = (tuple(range(3)) for _ in range(2))
    assert derive(one) is derive(one)
    assert derive(equal) is not derive(one)
    assert [derive((number,)) for number in range(20)] == [[number] for number in range(20)]
