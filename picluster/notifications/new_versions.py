"""The weekly message about images that have newer tags. The ledger has its time, so only one node sends it."""

from __future__ import annotations

from collections.abc import Sequence

from picluster.core.model.events import Severity
from picluster.notifications.rules.alert import shorten_to_one_line
from picluster.notifications.rules.announcer import TEXT_BYTES
from picluster.notifications.rules.ledger import Entry, Ledger, Message
from picluster.notifications.settings import Kind, Settings

KEY = "versions"
WEEK_S = 7 * 86_400
ATTEMPT_S = 3_600.0
"""How often the leader looks whether it is due, and tries again if no registry has answered."""
ADVICE = (
    ". To update: picluster services update. To have new images of the same tag installed at night: picluster nightly on APP"
    ". To stop these messages: picluster notify versions off"
)


def is_due(ledger: Ledger, settings: Settings, wall_s: float) -> bool:
    """Return whether the weekly check for new image versions is switched on and due, and a receiver would get its message.
    `wall_s` is now, in seconds since 1970."""
    has_readers = any(receiver.kind is not Kind.PING for receiver in settings.receivers)
    return settings.new_versions and has_readers and abs(wall_s - ledger.entry(KEY).since_s) >= WEEK_S


def record_version_check(ledger: Ledger, waiting: Sequence[str], settings: Settings, wall_s: float) -> Ledger:
    """Return the ledger with the time of this check of the registries, and a message if new versions are `waiting`. `wall_s`
    is that time, in seconds since 1970.

    The ledger is unchanged if no check is due.
    """
    if not is_due(ledger, settings, wall_s):
        return ledger
    if waiting:
        title = f"{len(waiting)} new versions are available" if waiting[1:] else "A new version is available"
        text = shorten_to_one_line(", ".join(waiting), TEXT_BYTES - len(ADVICE)) + ADVICE
        message = Message(f"{KEY}#{ledger.entry(KEY).version + 1}", title, text, Severity.INFO, wall_s, (KEY,))
        receivers = (receiver.id for receiver in settings.receivers if receiver.kind is not Kind.PING)
        ledger = ledger.with_message(message, receivers)
    return ledger.with_entries([Entry(KEY, since_s=wall_s)])
