"""What `recover` makes of what is left, what it says, and how it edits the inventory."""

import re
from dataclasses import replace

import pytest

from picluster.backup.versions import Version, VolumeContent
from picluster.controller.cluster.installed_inventory import InstalledServices
from picluster.controller.edits.holdings import Holdings
from picluster.controller.recovery.decision import DataOrigin, decide_recovery
from picluster.controller.recovery.plan_description import describe_recovery_plan, describe_steps_after_recovery
from picluster.controller.recovery.surviving_state import CANNOT_LIST_YET, add_repository_listing, build_surviving_state
from picluster.inventory import load
from picluster.inventory.editing import add_volume_copy_to_inventory, force_voters_in_inventory
from picluster.volumes.rules.data_marks import DataStamp
from picluster.volumes.rules.record import Record, first_turn

TEXT = """# Mine.
[cluster]
name = "home"
[nodes.pi1]
[nodes.pi2]
[nodes.pi3]
[addresses.web]
address = "192.0.2.50"
candidates = ["pi1", "pi2"]
[volumes.diary]
nodes = ["pi1", "pi2"]
keep = "10 s"
[services.diary]
unit = "diary.service"
address = "web"
volumes = ["diary"]
[backup]
to = "pi3"
"""
ELSEWHERE = TEXT + 'also = "rest:https://nas.lan/home"\n'
MIRRORED = ELSEWHERE.replace("10 s", "every write")
BOTH, ONLY_PI1 = Record(3, 2, "pi1", ("pi1", "pi2"), "id", "3-5"), Record(3, 3, "pi1", ("pi1",), "id", "3-9")
NOW_S, HOUR_S, EPOCH = 1_800_000_000, 3_600, 1_800_000_000
NEW_CARD, HALF = "new", DataStamp()


def copy(position, age_s):
    return DataStamp("id", position, NOW_S - age_s)


COPY = copy("3-7", 2 * HOUR_S)


def backup(age_s, position="", key="1", identity="id", paths=("/srv/diary",), **marks):
    """Without a position, as 0.4.0 has made it."""
    found = {name: marks.pop(name) for name in ("smaller", "begun_anew") if name in marks}
    contents = tuple(VolumeContent(path, identity=identity, position=position, **found) for path in paths)
    return Version(key * 64, "diary", NOW_S - age_s, paths, contents=contents, **marks)


def found(text=TEXT, record=BOTH, backups=None, installed=None, **nodes):
    """`backups` has the newest first. By default there is one of a day ago."""
    inventory, on_nodes = load(text, "home.toml"), load(installed or text, "cluster.toml")
    has = {
        name: Holdings()
        if own == NEW_CARD
        else Holdings(on_nodes, records={"diary": record}, copies={"diary": own} if own else {})
        for name, own in nodes.items()
    }
    left = replace(build_surviving_state(inventory, inventory, InstalledServices(), has, {}), now_s=NOW_S)
    lines = {service.name: [backup(24 * HOUR_S)] if backups is None else backups[::-1] for service in left.services}
    return add_repository_listing(left, dict.fromkeys(nodes, backups if isinstance(backups, str) else lines), also=False)


def outcome(left):
    decision = decide_recovery(left)
    [rescue] = decision.rescues
    return rescue.source, rescue.node, len(rescue.accepted), decision.voters


def said(left):
    return "\n".join(describe_recovery_plan(left, decide_recovery(left)))


def test_a_minority_with_a_current_copy_goes_on_alone():
    left = found(pi2=COPY)
    assert outcome(left) == (DataOrigin.CURRENT, "pi2", 0, ("pi2",))
    assert re.search(r"diary: it continues with the copy on pi2 from 2027-\S+ \S+ \(2 h ago\)", said(left))
    assert "at most" not in said(left), "it may have been off while the others ran"
    steps = "\n".join(describe_steps_after_recovery(left, ("pi2",)))
    assert "picluster node add pi1 --voter" in steps
    assert "picluster backup --new-repository" in steps


def test_one_dead_pi_of_three_needs_no_recovery():
    left = found(pi2=COPY, pi3=None)
    assert outcome(left) == (DataOrigin.CURRENT, "pi2", 0, ())
    assert "diary: pi2 has its data, except for the last 10 s at most" in said(left)
    assert list(describe_steps_after_recovery(left, ("pi1", "pi2", "pi3"))) == [
        "  for a new pi1: picluster node replace pi1"
    ]


@pytest.mark.parametrize(
    ("backup_age_s", "source"),
    [(None, DataOrigin.OLDER_COPY), (9 * HOUR_S, DataOrigin.OLDER_COPY), (HOUR_S, DataOrigin.BACKUP)],
)
def test_the_newer_of_older_copy_and_backup_is_taken(backup_age_s, source):
    left = found(record=ONLY_PI1, backups=[backup(backup_age_s)] if backup_age_s else [], pi2=COPY, pi3=None)
    assert outcome(left)[:3] == (source, "pi2", 1)
    assert "copy on pi2 from 2027" in said(left)
    assert said(left).count(" ago") == (2 if backup_age_s else 1)


@pytest.mark.parametrize(
    ("backup_age_s", "used", "unused"),
    [
        (9 * HOUR_S, "it continues with the older copy on pi2", "the backup"),
        (HOUR_S, "it is restored on pi2 using the backup", "the copy on pi2"),
    ],
)
def test_the_plan_says_which_data_is_used_and_which_is_not(backup_age_s, used, unused):
    plan = said(found(record=ONLY_PI1, backups=[backup(backup_age_s)], pi2=COPY, pi3=None))
    assert re.search(rf"diary: {used} from .* Later changes are lost\.\n +not used: {unused} from ", plan), plan


@pytest.mark.parametrize(("age_s", "is_named"), [(2 * HOUR_S + 10, False), (9 * HOUR_S, True)])
def test_a_volume_whose_disk_was_away_is_not_hidden_by_the_date_of_another(age_s, is_named):
    text = TEXT.replace('["diary"]', '["diary", "photos"]') + '[volumes.photos]\nnodes = ["pi1", "pi2"]\nkeep = "10 s"\n'
    left = found(text, backups=[], pi2=COPY)
    copies = {"diary": COPY, "photos": copy("3-4", age_s)}
    holdings = replace(left.nodes["pi2"], records={"diary": BOTH, "photos": ONLY_PI1}, copies=copies)
    plan = said(replace(left, nodes={"pi2": holdings}))
    assert "(2 h ago)" in plan
    assert ("whose volume photos is from" in plan, "(9 h ago)" in plan) == (is_named, is_named)


def test_an_old_card_is_no_current_copy():
    assert outcome(found(pi2=copy("3-4", HOUR_S)))[:3] == (DataOrigin.OLDER_COPY, "pi2", 1)


def test_a_survivor_without_a_copy_gets_the_volume_and_the_backup():
    left = found(backups=CANNOT_LIST_YET, pi3=None)
    assert outcome(left) == (DataOrigin.BACKUP, "pi3", 0, ("pi3",))
    assert [volume.name for volume in decide_recovery(left).rescues_with_work[0].new_copies] == ["diary"]
    edited = add_volume_copy_to_inventory(
        force_voters_in_inventory(TEXT, "home.toml", ["pi3"], EPOCH), "home.toml", "diary", "web", "pi3"
    )
    inventory = load(edited, "home.toml")
    assert edited.startswith("# Mine.")
    assert (inventory.configuration.voters, inventory.configuration.epoch) == (("pi3",), EPOCH)
    assert (
        inventory.services[0].volumes[0].nodes
        == inventory.configuration.addresses[0].candidate_names
        == ("pi1", "pi2", "pi3")
    )
    assert add_volume_copy_to_inventory(edited, "home.toml", "diary", "web", "pi3") == edited


@pytest.mark.parametrize(
    "text",
    [MIRRORED, TEXT.replace('nodes = ["pi1", "pi2"]\nkeep = "10 s"', 'nodes = ["pi1"]'), TEXT.partition("[backup]")[0]],
)
def test_data_that_the_survivor_cannot_have_waits_for_a_new_pi(text):
    assert outcome(found(text, pi3=None)) == (DataOrigin.NO_NODE, "", 0, ("pi3",))


def test_a_silent_node_is_given_up_once_for_a_backup_though_there_is_a_majority():
    assert outcome(found(pi2=None, pi3=None)) == (DataOrigin.BACKUP, "pi2", 0, ("pi2", "pi3"))
    recovered = force_voters_in_inventory(TEXT, "home.toml", ["pi2", "pi3"], EPOCH)
    assert outcome(found(recovered, pi2=None, pi3=None))[3] == ()
    assert outcome(found(recovered, replace(BOTH, turn=first_turn(EPOCH) + 1), pi2=None, pi3=None))[3] == ("pi2", "pi3")


def test_a_backup_on_a_lost_pi_is_not_promised():
    left = found(pi2=None)
    assert outcome(left)[0] is DataOrigin.NOTHING
    assert "picluster recover --use diary=empty" in said(left)


def test_half_of_a_mirror_is_accepted_so_that_the_other_half_is_not_overwritten():
    assert outcome(found(MIRRORED, backups=[backup(60, "3-2")], pi2=HALF)) == (DataOrigin.CURRENT, "pi2", 1, ("pi2",))


def test_new_cards_get_the_backup_also_if_the_first_node_of_the_volume_is_missing():
    assert outcome(found(ELSEWHERE, pi1=NEW_CARD, pi2=NEW_CARD, pi3=NEW_CARD)) == (
        DataOrigin.BACKUP,
        "pi1",
        0,
        ("pi1", "pi2", "pi3"),
    )
    assert outcome(found(ELSEWHERE, pi2=NEW_CARD)) == (DataOrigin.BACKUP, "pi2", 1, ("pi2",))


def test_an_interrupted_recovery_compares_again_though_the_survivor_is_a_majority_by_now():
    left = found(
        force_voters_in_inventory(TEXT, "home.toml", ["pi2"], EPOCH).replace('"pi3"', '"rest:https://nas.lan/a"'), pi2=COPY
    )
    left = add_repository_listing(left, {"pi2": {"diary": [backup(60, "3-20", "2")]}}, also=True)
    assert outcome(replace(left, awaited=frozenset({("diary", "pi2")}))) == (DataOrigin.BACKUP, "pi2", 0, ())


def test_after_an_interruption_the_survivor_still_gets_the_new_inventory():
    left = found(force_voters_in_inventory(TEXT, "home.toml", ["pi2"], EPOCH), installed=TEXT, pi2=COPY)
    assert (left.outdated_nodes, outcome(left)) == (("pi2",), (DataOrigin.CURRENT, "pi2", 0, ()))


def test_an_agent_that_has_not_read_the_new_inventory_is_behind_too():
    left = found(force_voters_in_inventory(TEXT, "home.toml", ["pi2"], EPOCH), pi2=COPY)
    assert (left.outdated_nodes, replace(left, epochs={"pi2": 1}).outdated_nodes) == ((), ("pi2",))


def test_the_copy_of_a_pi_that_was_given_up_is_an_older_one_whatever_its_own_record_says():
    left = found(force_voters_in_inventory(TEXT, "home.toml", ["pi2"], EPOCH), installed=TEXT, pi1=COPY)
    assert outcome(left) == (DataOrigin.OLDER_COPY, "pi1", 1, ("pi1",))


def test_a_lost_witness_and_the_gateway_leave_the_inventory():
    witnessed = TEXT.replace("[nodes.pi3]", '[nodes.pi3]\nrole = "witness"').partition("[backup]")[0]
    assert load(force_voters_in_inventory(witnessed, "home.toml", ["pi1"], EPOCH), "home.toml").node_names == ("pi1", "pi2")
    pair = (
        TEXT.partition("[volumes")[0]
        + '[network]\ngateway = "192.0.2.1"\n[quorum]\nvoters = ["pi1", "pi2"]\ntwo_node = "gateway"\n'
    )
    assert not load(force_voters_in_inventory(pair, "home.toml", ["pi1"], EPOCH), "home.toml").configuration.tie_breaker
