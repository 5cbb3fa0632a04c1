"""Nodes and voters come and go: single steps, each final before the next, and completed after a cut."""

from __future__ import annotations

import base64
import subprocess

import pytest

from picluster.agent.clients.cluster import Cluster
from picluster.agent.install.agent import UNIT
from picluster.controller.cluster.config_push import CHECK_COMMAND, ConfigPusher
from picluster.controller.cluster.membership import Membership, is_final, remove_board_identity, remove_tie_breaker
from picluster.controller.cluster.retirement import stop_everything
from picluster.errors import InventoryError, ProvisionError
from picluster.inventory import load
from picluster.provision.nodes.pool import MAX_PARALLEL_NODES, NodePool
from picluster.volumes.install.replicator import UNIT as REPLICATOR
from tests.controller.agents import KEY, TEXT, Agents, Machine, written
from tests.controller.edits.house import App

THREE = written("pi1", "pi2", "pi3")
FIVE = written("pi1", "pi2", "pi3", "pi4", "pi5")
TWO = written("pi1", "pi2", head='[network]\ngateway = "192.0.2.1"\n[quorum]\ntwo_node = "gateway"')


class Prompts:
    """One run of a controller after the other, on a file."""

    def __init__(self, text: str, *away: str) -> None:
        self.text = text
        self.agents = Agents(text, away=away)

    def write(self, text: str) -> None:
        self.text = text

    def run(self, most: int = MAX_PARALLEL_NODES) -> Membership:
        """The pool is not closed: these shells need no hanging up."""
        pool: NodePool = self.agents.pool(most)
        dispatch = ConfigPusher(pool, "me@here", self.agents.pause, patience_s=0.0)
        return Membership(self.text, "home.toml", KEY, dispatch, self.write)


def in_force(prompts: Prompts) -> tuple[int, tuple[str, ...]]:
    configuration = load(prompts.text, "home.toml").configuration
    return configuration.epoch, configuration.voters


def test_a_majority_of_each_electorate_makes_a_step_final() -> None:
    three, four = frozenset({"a", "b", "c"}), frozenset({"a", "b", "c", "d"})
    assert is_final({"a", "b"}, [three])
    assert not is_final({"a", "b"}, [three, four])
    assert is_final({"a", "b", "d"}, [three, four])
    assert not is_final({"a"}, [frozenset({"a", "the gateway"})])


# ── coming ──────────────────────────────────────────────────────────────────────────────────────────────────────────────


def test_a_new_node_is_known_to_all_and_does_not_vote_yet() -> None:
    prompts = Prompts(THREE)
    prompts.agents.fresh("pi4")
    members = prompts.run()
    members.finish_interrupted_step()
    members.add_node("pi4", {"address": "192.0.2.14"})
    assert in_force(prompts) == (1, ("pi1", "pi2", "pi3"))
    assert "# Mine." in prompts.text
    living = [one.inventory for name, one in prompts.agents.machines.items() if name != "pi4"]
    assert all(one is not None and one.node("pi4") is not None for one in living)
    assert members.missed == {}


def test_it_votes_in_a_step_of_its_own_that_all_agents_live_by() -> None:
    prompts = Prompts(THREE)
    members = prompts.run()
    members.finish_interrupted_step()
    members.add_node("pi4", {})
    prompts.agents.set_up("pi4", prompts.text)
    members = prompts.run()
    members.finish_interrupted_step()
    members.give_vote("pi4")
    assert in_force(prompts) == (2, ("pi1", "pi2", "pi3", "pi4"))
    assert set(prompts.agents.epochs().values()) == {2}
    assert prompts.agents.paused_s[-1] >= 1.280 * 1.01, "one longest lease has passed"


@pytest.mark.parametrize("cut_off", ["", "pi4"])
def test_the_holder_lives_by_a_new_epoch_before_those_that_renew_its_lease(cut_off: str) -> None:
    """They renew none of an older epoch; so a controller that is killed between the two would cost the address."""
    prompts = Prompts(FIVE, cut_off)
    for name in ("pi1", "pi2"):
        prompts.agents.machines[name].standby = True
    told: list[dict[str, int]] = []
    prompts.agents.after = lambda: told.append(prompts.agents.epochs())
    members = prompts.run(most=1)  # one at a time: so nothing but the order that was meant decides who is first
    members.finish_interrupted_step()
    members.revoke_vote("pi5")
    began = next(epochs for epochs in told if 2 in epochs.values())
    assert [name for name, epoch in began.items() if epoch == 2] == ["pi3"] == [prompts.agents.holder()]


def test_agents_read_their_files_and_are_not_restarted() -> None:
    prompts = Prompts(THREE)
    members = prompts.run()
    members.finish_interrupted_step()
    members.add_node("pi4", {})
    done = prompts.agents.machines["pi1"].done
    assert done == ["WriteStamp", "Write", "ChangeUnit reloaded", "WriteStamp"]


def test_software_that_cannot_read_the_inventory_does_not_get_it() -> None:
    """It would not start again after the next boot."""
    prompts = Prompts(THREE)
    old = prompts.agents.machines["pi3"]
    old.version, old.unknown = "0.0.1", "services"
    before = dict(old.files)
    prompts.text += '[services.app]\nunit = "app.service"\naddress = "web"\n'
    members = prompts.run()
    members.finish_interrupted_step()
    members.add_node("pi4", {})
    assert (old.files, old.done) == (before, [])
    assert members.missed["pi3"].startswith(
        "its picluster 0.0.1 cannot read this inventory (line 3: services: unknown section)"
    )
    assert "picluster upgrade" in members.missed["pi3"]
    assert prompts.agents.machines["pi1"].files != before


def test_to_announce_again_changes_nothing() -> None:
    prompts = Prompts(THREE)
    members = prompts.run()
    members.finish_interrupted_step()
    members.add_node("pi2", {})
    members.give_vote("pi2")
    assert prompts.text == THREE


def test_a_third_voter_takes_the_place_of_the_gateway_in_two_steps() -> None:
    prompts = Prompts(TWO)
    seen: list[int] = []
    prompts.agents.after = lambda: seen.append(max(prompts.agents.epochs().values()))
    members = prompts.run()
    members.finish_interrupted_step()
    members.add_node("pi3", {})
    prompts.agents.set_up("pi3", prompts.text)
    members = prompts.run()
    members.finish_interrupted_step()
    members.give_vote("pi3")
    assert in_force(prompts) == (3, ("pi1", "pi2", "pi3"))
    assert "two_node" not in prompts.text
    assert set(prompts.agents.epochs().values()) == {3}
    assert sorted(set(seen)) == [1, 2, 3]


def test_a_witness_votes_as_soon_as_it_is_named() -> None:
    prompts = Prompts(TWO)
    prompts.agents.fresh("nas")
    members = prompts.run()
    members.finish_interrupted_step()
    members.add_node("nas", {"role": "witness"})
    assert in_force(prompts) == (3, ("pi1", "pi2", "nas"))
    assert members.missed == {}


# ── going ───────────────────────────────────────────────────────────────────────────────────────────────────────────────


def test_a_voter_goes_in_one_step_and_then_leaves_the_inventory() -> None:
    prompts = Prompts(FIVE)
    members = prompts.run()
    members.finish_interrupted_step()
    members.revoke_vote("pi5")
    assert in_force(prompts) == (2, ("pi1", "pi2", "pi3", "pi4"))
    assert prompts.agents.machines["pi5"].epoch == 2, "it lives by the step in which it stops to vote"
    prompts.agents.machines["pi5"].stop()
    members.count_as_silent("pi5")
    members.remove_node("pi5")
    assert load(prompts.text, "home.toml").node("pi5") is None
    assert set(prompts.agents.epochs().values()) == {2, 0}


@pytest.mark.parametrize("text", [TWO, THREE], ids=["with a tie breaker", "three voters"])
def test_the_check_before_a_removal_accepts_a_voter_and_writes_nothing(text: str) -> None:
    prompts = Prompts(text)
    prompts.run().preview_removal(text, "pi2")
    assert prompts.text == text


def test_the_check_before_a_removal_refuses_a_node_with_a_copy_of_a_volume() -> None:
    members = Prompts(App(nodes=("pi1", "pi2")).text).run()
    members.preview_removal(members.edition.text, "pi3")
    with pytest.raises(InventoryError, match="pi2 stores the data of data"):
        members.preview_removal(members.edition.text, "pi2")


def with_spare(count: int, quorum: str = "") -> str:
    names = [f"pi{number}" for number in range(1, count + 1)]
    head = f'[network]\ngateway = "192.0.2.1"\n[quorum]\nvoters = {names}\n{quorum}'
    return written(*names, "spare", head=head)


@pytest.mark.parametrize(
    ("text", "away"),
    [(with_spare(count), ()) for count in (1, 3, 7)]
    + [(with_spare(3), ("pi1",)), (with_spare(2, 'two_node = "gateway"'), ())],
    ids=["one voter", "three", "the most", "a dead one", "a tie breaker"],
)
def test_a_vote_that_is_passed_on_leaves_as_many_votes(text: str, away: tuple[str, ...]) -> None:
    prompts = Prompts(text, *away)
    members = prompts.run()
    expected = members.edition.electorate - {"pi1"} | {"spare"}
    assert members.preview_removal(text, "pi1", "spare").configuration.electorate == expected
    members.finish_interrupted_step()
    members.pass_vote("pi1", "spare")
    running = [one for name, one in prompts.agents.machines.items() if name not in away]
    assert {one.inventory and one.inventory.configuration.electorate for one in running} == {expected}
    assert not any("refused" in one.done for one in running)


def test_a_dead_voter_goes_where_a_majority_is_left() -> None:
    prompts = Prompts(THREE, "pi3")
    members = prompts.run()
    members.finish_interrupted_step()
    members.revoke_vote("pi3")
    members.remove_node("pi3")
    assert in_force(prompts) == (2, ("pi1", "pi2"))


def test_a_step_that_could_not_become_final_is_not_begun() -> None:
    prompts = Prompts(THREE, "pi3")
    members = prompts.run()
    members.finish_interrupted_step()
    with pytest.raises(ProvisionError, match=r"(?s)pi3: no answer on port 22.*Nothing was changed"):
        members.revoke_vote("pi2")
    assert prompts.text == THREE
    assert set(prompts.agents.epochs().values()) == {1}


def test_who_is_switched_off_for_good_need_not_be_waited_for() -> None:
    text = written("pi1", "pi2", head='epoch = 2\n[quorum]\nvoters = ["pi1", "pi2"]')
    prompts = Prompts(text, "pi2")
    members = prompts.run()
    with pytest.raises(ProvisionError):
        members.finish_interrupted_step()
    members = prompts.run()
    members.count_as_silent("pi2")
    members.finish_interrupted_step()
    members.revoke_vote("pi2")
    assert in_force(prompts) == (3, ("pi1",))


def test_a_node_hands_over_before_it_goes() -> None:
    prompts = Prompts(THREE)
    cluster = Cluster(prompts.agents.pool(), load(THREE, ""), prompts.agents.pause)
    cluster.put_on_standby("pi1", print, until_restart=True)
    assert prompts.agents.holder() == "pi2"
    prompts.agents.machines["pi1"].stop()
    assert cluster.try_snapshot("pi1") is None


def test_an_agent_is_silenced_for_good() -> None:
    prompts = Prompts(THREE)
    pool = prompts.agents.pool()
    node = load(THREE, "").nodes[2]
    stop_everything(pool.get_shell(node), "pi3", (), "me@here", pool)
    machine = prompts.agents.machines["pi3"]
    assert (machine.inventory, machine.enabled) == (None, False)
    fresh = prompts.agents.fresh("pi3")
    stop_everything(prompts.agents.open(node), "pi3", (), "me@here", pool)
    assert fresh.done == []


# ── cut, and run again ──────────────────────────────────────────────────────────────────────────────────────────────────


@pytest.mark.parametrize("cut_before", ["WriteStamp", "Write", "ChangeUnit"])
def test_what_a_cut_left_undone_is_completed_first(cut_before: str) -> None:
    prompts = Prompts(FIVE)
    members = prompts.run()
    members.finish_interrupted_step()
    for name in ("pi2", "pi3", "pi4"):
        prompts.agents.machines[name].cut_before = cut_before
    with pytest.raises(ProvisionError, match="The step has not finished"):
        members.revoke_vote("pi5")
    assert in_force(prompts)[0] == 2
    assert sorted(prompts.agents.epochs().values()) == [1, 1, 1, 2, 2]
    members = prompts.run()
    members.finish_interrupted_step()
    assert set(prompts.agents.epochs().values()) == {2}
    assert prompts.agents.paused_s[-1] > 5.0, "how long a lease of before may be, nobody knows"


def test_no_further_step_is_taken_before_that() -> None:
    prompts = Prompts(FIVE)
    members = prompts.run()
    members.finish_interrupted_step()
    for name in ("pi2", "pi3", "pi4"):
        prompts.agents.machines[name].cut_before = "Write"
    with pytest.raises(ProvisionError):
        members.revoke_vote("pi5")
    for name in ("pi2", "pi3", "pi4"):
        prompts.agents.machines[name].reached = False
    with pytest.raises(ProvisionError, match="pi2, pi3, pi4: no answer on port 22"):
        prompts.run().finish_interrupted_step()
    assert in_force(prompts)[0] == 2


def test_a_file_that_was_written_and_brought_nowhere_is_brought() -> None:
    prompts = Prompts(FIVE)
    cut = prompts.run()
    cut.finish_interrupted_step()
    for machine in prompts.agents.machines.values():
        machine.reached = False
    with pytest.raises(ProvisionError):
        cut.revoke_vote("pi5")
    assert in_force(prompts)[0] == 2
    for machine in prompts.agents.machines.values():
        machine.reached = True
    prompts.run().finish_interrupted_step()
    assert set(prompts.agents.epochs().values()) == {2}


def test_a_node_that_missed_two_steps_is_restarted_with_the_newest_file() -> None:
    prompts = Prompts(FIVE)
    asleep = prompts.agents.machines["pi1"]
    asleep.reached = False
    for name in ("pi5", "pi4"):
        members = prompts.run()
        members.finish_interrupted_step()
        members.revoke_vote(name)
    assert members.missed == {"pi1": "no answer on port 22"}
    asleep.reached = True
    prompts.run().finish_interrupted_step()
    assert (asleep.epoch, asleep.done[-2:]) == (3, ["ChangeUnit restarted", "WriteStamp"])


def test_an_agent_that_is_ahead_is_never_brought_an_older_file() -> None:
    prompts = Prompts(THREE)
    ahead = THREE.replace('name = "home"', 'name = "home"\nepoch = 7')
    prompts.agents.set_up("pi2", ahead)
    members = prompts.run()
    members.finish_interrupted_step()
    assert "this copy is out of date" in members.missed["pi2"]
    assert prompts.agents.epochs()["pi2"] == 7


def test_an_agent_that_does_not_take_it_is_said_to_and_why() -> None:
    prompts = Prompts(THREE)
    prompts.agents.machines["pi3"].deaf = True
    members = prompts.run()
    members.finish_interrupted_step()
    members.add_node("pi4", {})
    assert "is running with different files" in members.missed["pi3"]
    by_hand = written("pi1", "pi2", "pi3", head='[quorum]\nvoters = ["pi1"]')
    prompts.text = by_hand
    other = prompts.run()
    other.finish_interrupted_step()
    assert "the voters changed" in other.missed["pi1"]


# ── edits ───────────────────────────────────────────────────────────────────────────────────────────────────────────────


def test_a_board_is_forgotten_and_all_else_stays() -> None:
    text = written("pi1", "pi2", "pi3", pi2='serial = "10000000abcdef01"   # in the cellar\nport = 7000\n')
    assert remove_board_identity(text, "home.toml", "pi2") == text.replace(
        'serial = "10000000abcdef01"   # in the cellar\n', ""
    )
    assert remove_board_identity(text, "home.toml", "pi1") == text


def test_what_cannot_be_edited_is_said_to_a_person() -> None:
    text = 'nodes = { pi1 = { serial = "10000000abcdef01" } }\ncluster = { name = "home" }\n'
    with pytest.raises(InventoryError, match=r"nodes.pi1.serial: .* Delete this key and mac manually"):
        remove_board_identity(text, "home.toml", "pi1")


def test_the_gateway_gives_its_vote_away_in_the_next_epoch() -> None:
    changed = load(remove_tie_breaker(TWO, "home.toml"), "home.toml").configuration
    assert (changed.epoch, changed.voters, changed.tie_breaker) == (2, ("pi1", "pi2"), False)


def test_a_replicator_is_restarted_with_the_new_voters_before_its_agent_reports_them() -> None:
    class WithReplicator(Machine):
        def facts(self, holder):
            facts = super().facts(holder)
            return {**facts, "units": {**facts["units"], REPLICATOR: facts["units"][UNIT]}}

        def apply_steps(self, step):
            if getattr(step, "name", "") == REPLICATOR:
                restarts.append((self.epoch, load(self.files[TEXT].decode(), TEXT).configuration.voters))
            else:
                super().apply_steps(step)

    prompts, restarts = Prompts(FIVE), []
    prompts.agents.machines["pi1"] = WithReplicator(**vars(prompts.agents.machines["pi1"]))
    members = prompts.run()
    members.finish_interrupted_step()
    members.revoke_vote("pi5")
    assert restarts == [(1, ("pi1", "pi2", "pi3", "pi4"))]


def test_a_node_checks_the_inventory_that_it_is_sent() -> None:
    check = "sh -c 'cat $1; exit 2'"
    line = CHECK_COMMAND.format(text=base64.b64encode(b"text ").decode()).replace("/opt/picluster/bin/picluster", check)
    done = subprocess.run(["sh", "-c", line], capture_output=True, text=True, check=False)
    assert (done.stdout, done.returncode) == ("text ", 2)
