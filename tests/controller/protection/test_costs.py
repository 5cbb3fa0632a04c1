"""What a plan says that a change costs."""

import json

import pytest

from picluster.controller.protection_costs import advise_on_voters, describe_costs, list_costs
from picluster.inventory import load


def build(pis="1234", voters="123", wiki="12", keep="10 s", to="pi3", more="", volume="wiki", device=""):
    def names(digits):
        return json.dumps([f"pi{digit}" for digit in digits])

    lines = [
        '[cluster]\nname = "home"\nepoch = 2',
        f"[quorum]\nvoters = {names(voters)}",
        *(f"[nodes.pi{digit}]" for digit in pis),
    ]
    lines += ['[addresses.wiki]\naddress = "192.0.2.50"']
    lines += [f'[services.wiki]\nimage = "example/wiki:1"\naddress = "wiki"\nvolumes = ["{volume}:/data"]']
    lines += [f'devices = ["{device}"]'] * bool(device)
    lines += [f"[volumes.{volume}]\nnodes = {names(wiki)}", f'keep = "{keep}"' * (len(wiki) > 1)]
    return load("\n".join([*lines, f'[backup]\nto = "{to}"', more, ""]), "home.toml")


CASES = {
    "nothing changes": ({}, {}, {}, []),
    "a Pi is swapped": ({}, {"pis": "134", "voters": "134", "wiki": "14"}, {}, []),
    "a dead Pi is swapped": ({}, {"pis": "134", "voters": "134", "wiki": "14"}, {"dead": ["pi2"]}, []),
    "a third replica goes": ({"wiki": "124"}, {}, {}, []),
    "two voters are left beside a Pi without a vote": (
        {},
        {"voters": "12"},
        {},
        ["the cluster cannot survive a failed Pi, so failover is off. Give pi3 a vote: picluster node add pi3 --voter"],
    ),
    "five voters become three": ({"pis": "12345", "voters": "12345"}, {}, {}, ["the cluster survives only one failed Pi"]),
    "one replica is left": (
        {},
        {"wiki": "1"},
        {},
        ["only pi1 can run wiki, which cannot survive a failed Pi", "the data of wiki has only one copy, on pi1"],
    ),
    "the volume is renamed too": ({}, {"wiki": "1", "volume": "pages"}, {}, ["only pi1 can run", "only one copy"]),
    "a replica goes to a dead Pi": (
        {},
        {"wiki": "14"},
        {"dead": ["pi4"]},
        ["until pi4 is back, only pi1 can run wiki", "until pi4 is back, the data of wiki has only one copy"],
    ),
    "a stick is added": ({}, {"device": "/dev/ttyUSB0"}, {}, ["wiki can run only where the attached device is"]),
    "a voter with a replica is replaced": (
        {},
        {},
        {"stopped": ["pi2"]},
        ["until pi2 is back, the cluster cannot survive a failed Pi", "until pi2 is back, the data of wiki has only one"],
    ),
    "a dead voter is replaced": ({}, {}, {"stopped": ["pi2"], "dead": ["pi2"]}, []),
    "the last replica is replaced": (
        {},
        {},
        {"stopped": ["pi2"], "dead": ["pi1"]},
        ["the voters have no majority", "no running Pi has the data of wiki"],
    ),
    "the Pi with the backups is replaced": (
        {"to": "pi4"},
        {"to": "pi4"},
        {"stopped": ["pi4"]},
        ["the backups on pi4 are lost. Afterwards, run: picluster backup --new-repository"],
    ),
    "it is removed": ({"to": "pi4"}, {"pis": "123"}, {"dead": ["pi4"]}, ["the backups on pi4 are lost"]),
    "its backups move": ({"to": "pi4"}, {"pis": "123"}, {"moves_backups": True}, []),
    "they move to the only copy": (
        {"wiki": "1"},
        {"wiki": "1", "to": "pi1"},
        {"moves_backups": True},
        ["the data of wiki and its only backups are both on pi1"],
    ),
    "backups go to a disk": ({}, {"to": "/mnt/usb"}, {}, ["backups start over in /mnt/usb. Existing versions stay in pi3"]),
    "more versions are kept": ({}, {"more": "days = 8"}, {}, []),
    "fewer versions are kept": ({}, {"more": "days = 6"}, {}, ["because fewer days are kept"]),
    "backups are turned off": ({}, {"to": ""}, {}, ["backups stop"]),
    "the two places change roles": (
        {"to": "/mnt/a", "more": 'also = "/mnt/b"'},
        {"to": "/mnt/b", "more": 'also = "/mnt/a"'},
        {},
        [],
    ),
}


@pytest.mark.parametrize(("before", "after", "circumstances", "expected"), CASES.values(), ids=CASES)
def test_a_plan_names_each_cost_and_no_other(before, after, circumstances, expected):
    lines = describe_costs(list_costs(build(**before), build(**after), **circumstances))
    assert len(lines) == len(expected), lines
    assert all(part in line for part, line in zip(expected, lines, strict=True)), lines


def test_two_voters_are_told_the_cure():
    assert advise_on_voters(build()) == ""
    assert advise_on_voters(build(voters="12"), dead=["pi3"]).endswith("picluster node add pi4 --voter")
    assert "--witness" in advise_on_voters(build(pis="12", voters="12", to="pi1"))
