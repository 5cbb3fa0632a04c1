"""Marks that record where an app belongs: on a machine with Docker, or on the Pis.

    moving in   AWAITED → UNPROVED_HERE → HERE           and back from UNPROVED_HERE to AWAITED
    export      HERE → LEAVING → UNPROVED_THERE → GIVEN_AWAY      and back over LEAVING to HERE

The mark is not a file in a volume, since an app may have none, and a restore would turn it back. Agents keep it on their
cards and send it to each other, as they do with the orders to stop a service.
"""

from __future__ import annotations

import enum
import re
from collections.abc import Iterable

from picluster.core.frozen import frozen_dataclass


class AppPlace(enum.Enum):
    """Where an app is on its way between Docker and the Pis. The values are stored on the nodes' cards."""

    AWAITED = "awaited"
    UNPROVED_HERE = "unproved-here"
    """The Pis have all data and may run the app, but its move can still be undone."""
    HERE = "here"
    LEAVING = "leaving"
    """The app is stopped for an export. Only the Pis have all data."""
    UNPROVED_THERE = "unproved-there"
    """Docker has all data and may run the app, but its export can still be undone."""
    GIVEN_AWAY = "given-away"

    @property
    def admits_start(self) -> bool:
        """Tell whether the Pis may run the app."""
        return self in (AppPlace.UNPROVED_HERE, AppPlace.HERE)

    @property
    def is_in_export(self) -> bool:
        """Whether an export of the app to Docker has begun and is not finished."""
        return self in (AppPlace.LEAVING, AppPlace.UNPROVED_THERE)


MARK_LINE = re.compile(rf"([0-9]{{1,18}}) ({'|'.join(place.value for place in AppPlace)}) (\S+) (\S*)")


@frozen_dataclass
class AppMark:
    """The record of where one app belongs."""

    app: str
    place: AppPlace
    host: str = ""
    """The machine with Docker."""
    number: int = 0
    """The mark with the highest number counts. Apps that move together have the same number."""

    @property
    def line(self) -> str:
        """The mark as a line of text, which `parse_marks` parses."""
        return f"{self.number} {self.place.value} {self.app} {self.host}"


def parse_marks(lines: Iterable[str]) -> list[AppMark]:
    """Parse the lines that are app marks, and skip all others."""
    matches = filter(None, map(MARK_LINE.fullmatch, lines))
    return [AppMark(match[3], AppPlace(match[2]), match[4], int(match[1])) for match in matches]


def find_latest_marks(marks: Iterable[AppMark]) -> dict[str, AppMark]:
    """Return the mark that counts for each app. If numbers are equal, the app stays stopped."""
    ordered = sorted(marks, key=lambda mark: (mark.number, not mark.place.admits_start, mark.line))
    return {mark.app: mark for mark in ordered}


def find_absence(app: str, mark: AppMark | None, *, is_held: bool) -> AppMark | None:
    """Return the mark that forbids the Pis to start the app, or None if they may. The inventory's `is_held` counts only
    until the app has a mark."""
    if mark is None:
        return AppMark(app, AppPlace.AWAITED) if is_held else None
    return None if mark.place.admits_start else mark


def describe_absence(mark: AppMark) -> str:
    """Return the words that follow the name of an app that the Pis may not start."""
    if mark.place is AppPlace.AWAITED:
        return "is waiting for its data from Docker"
    return f"{'is being' if mark.place.is_in_export else 'was'} exported to {mark.host}"


def advise_on_absence(mark: AppMark) -> tuple[str, str]:
    """Return what the owner can do about an app that the Pis may not start, and the command for that."""
    if mark.place is AppPlace.AWAITED:
        return "To migrate it", "picluster up"
    if mark.place.is_in_export:
        return "If that was interrupted", f"picluster services export {mark.app} --to {mark.host}"
    return f'To migrate it again, set from = "{mark.host}" in [apps.{mark.app}] and run', "picluster up"


def advise_on_lost_host(app: str) -> str:
    """Return the advice on how to start the app on the Pis if its Docker machine is lost."""
    return f"If the Docker machine is permanently lost: picluster services accept {app}"


def describe_refusal(mark: AppMark) -> str:
    """Say why the app may not start on the Pis, how to finish its move, and what to do if the Docker machine is lost."""
    advice, command = advise_on_absence(mark)
    return f"{mark.app} {describe_absence(mark)}. {advice}: {command}. {advise_on_lost_host(mark.app)}"
