"""The marks that say who has an app, with three whole agents in virtual time."""

from hashlib import sha256

import pytest

from picluster.agent.requests import MarkApps, RestartService
from picluster.agent.system.order_file import OrderFile
from picluster.core.app_marks import AppMark, AppPlace, find_absence, find_latest_marks
from picluster.core.model.services import ServiceOrder
from picluster.core.texts.services import describe_place
from picluster.errors import ControlError
from picluster.services.commands.list_services import service_to_json
from picluster.services.orders.mark_storage import collect_marks, store_marks
from tests.agent.hosting.test_kept_orders import BRIEF_STOP, HOME, START, House
from tests.agent.support.three_agents import NAMES
from tests.agent.support.workbench import inventory
from tests.patience import until

ABSENT = {
    AppPlace.AWAITED: "is waiting for its data from Docker",
    AppPlace.LEAVING: "is being exported to me@old",
    AppPlace.UNPROVED_THERE: "is being exported to me@old",
    AppPlace.GIVEN_AWAY: "was exported to me@old",
}


def mark(house, place):
    return store_marks(house.client, ["home"], place, "me@old", wall_s=0)


def stops_after_a_boot(house, *nodes):
    house.cut_and_boot(*nodes)
    house.until_held()
    house.run(2_500)
    return house.stops()


@pytest.mark.parametrize("is_held", [False, True])
def test_the_inventory_counts_only_without_a_mark(is_held):
    assert bool(find_absence("home", None, is_held=is_held)) is is_held
    assert {place for place in AppPlace if find_absence("home", AppMark("home", place), is_held=is_held)} == set(ABSENT)


def test_of_two_marks_with_one_number_the_one_counts_that_stops():
    marks = [AppMark("home", AppPlace.AWAITED, "", 5), AppMark("home", AppPlace.HERE, "", 5)]
    assert find_latest_marks(marks) == find_latest_marks(marks[::-1]) == {"home": marks[0]}


def test_no_order_starts_an_app_that_docker_has_and_all_say_why():
    house = House()
    for place, words in ABSENT.items():
        mark(house, place)
        house.order(BRIEF_STOP)
        for request in (START, RestartService("home")):
            with pytest.raises(ValueError, match=f"home {words}.* picluster services accept home"):
                house.order(request)
        snapshot = house.client.fetch_snapshot()
        [view] = snapshot.services
        assert describe_place(view) == words
        assert not service_to_json(snapshot, view)["stopped_by_hand"]


@pytest.mark.slow
def test_a_pi_that_was_off_never_starts_an_app_that_was_given_away():
    house = House()
    mark(house, AppPlace.HERE)
    assert stops_after_a_boot(house, *NAMES[1:]) == {False}
    mark(house, AppPlace.GIVEN_AWAY)
    assert stops_after_a_boot(house, *NAMES[:2]) == {True}


@pytest.mark.slow
def test_a_mark_outlasts_the_removal_of_its_app_and_an_older_mark():
    house = House()
    [given_away] = mark(house, AppPlace.GIVEN_AWAY)
    house.inventory = inventory()
    stops_after_a_boot(house, *NAMES)
    assert collect_marks(house.client.fetch_snapshot()) == {"home": given_away}
    house.order(MarkApps(("home",), "here", str(given_away.number)))
    house.inventory = inventory(more=HOME)
    assert stops_after_a_boot(house, *NAMES) == {True}


@pytest.mark.slow
def test_an_inventory_from_before_the_move_does_not_stop_the_app():
    house = House(f"{HOME}held = true\n")
    assert stops_after_a_boot(house, *NAMES) == {True}
    mark(house, AppPlace.AWAITED)
    mark(house, AppPlace.HERE)
    assert stops_after_a_boot(house, *NAMES) == {False}


@pytest.mark.slow
def test_a_mark_counts_as_stored_only_on_a_majority_of_cards():
    house = House(older=NAMES[2:])
    mark(house, AppPlace.LEAVING)
    house.cards[NAMES[1]].problem = "No space left on device"
    with pytest.raises(ControlError, match="too few Pis have recorded"):
        mark(house, AppPlace.UNPROVED_THERE)


def test_the_marks_of_many_apps_reach_all_cards():
    house = House()
    names = [sha256(bytes([number])).hexdigest()[:32] for number in range(100)]
    marks = store_marks(house.client, names, AppPlace.GIVEN_AWAY, f"me@{'.'.join(names[:7])}", wall_s=0)
    assert [card.stored for card in house.cards.values()] == [frozenset(marks)] * 3


def test_a_minority_takes_no_mark():
    house = House()
    house.cut_and_boot(NAMES[0])
    with pytest.raises(ControlError, match="too few Pis are online"):
        mark(house, AppPlace.HERE)
    assert collect_marks(house.client.fetch_snapshot()) == {}


def test_a_mark_that_would_spoil_the_file_is_refused():
    with pytest.raises(ValueError, match="is not a valid app mark"):
        House().order(MarkApps(("home",), "here", "1", "two\nlines"))


def test_marks_and_orders_share_the_file(tmp_path):
    marks = {AppMark(f"app{index}", place, "me@old" * (index % 2), 1 << 32) for index, place in enumerate(AppPlace)}
    entries = {ServiceOrder("app0", 3, stopped=False), *marks}
    file = OrderFile(tmp_path / "orders", "home")
    file.store(entries)
    until(lambda: file.stored == entries, "the file is written")
    file.close()
    file = OrderFile(tmp_path / "orders", "home")
    file.close()
    assert file.stored == entries
