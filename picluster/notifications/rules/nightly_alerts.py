"""Tells the owner what the nightly run has done, and when runs have stopped.

Only the node in charge knows of a run. It notes each in the ledger, so that the others notice when none comes.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from picluster.core.model.events import Severity
from picluster.core.model.nightly import STOPPED_S, UNIT, LastRun, Nightly, NightResult
from picluster.notifications.rules.alert import Alert, Topic, join_sentences, shorten_to_one_line
from picluster.notifications.rules.announcer import TEXT_BYTES, TITLE_BYTES
from picluster.notifications.rules.ledger import Entry, Ledger, Message
from picluster.notifications.rules.upkeep_alerts import CLOCK_S

LAST = Topic.NIGHTLY.key("last")
"""The entry whose time is that of the last run, or of the day on which the run was turned on."""


def record_run(ledger: Ledger, run: LastRun, receivers: Iterable[str], wall_s: float) -> Ledger:
    """Return the ledger with this run, and with its message unless the night was quiet."""
    if ledger.entry(LAST).group == str(run.ended_s):
        return ledger
    if run.title:
        severity = Severity.INFO if run.result == NightResult.COMPLETE else Severity.WARNING
        title = shorten_to_one_line(run.title, TITLE_BYTES)
        text = shorten_to_one_line(join_sentences(*run.lines), TEXT_BYTES)
        ledger = ledger.with_message(Message(f"{LAST}#{run.ended_s}", title, text, severity, wall_s, (LAST,)), receivers)
    return ledger.with_entries([Entry(LAST, group=str(run.ended_s), since_s=wall_s)])


def record_switch(ledger: Ledger, settings: Nightly | None, wall_s: float) -> Ledger:
    """Return the ledger with the wait for the first run begun, or ended if the run was turned off."""
    if bool(settings) == bool(ledger.entry(LAST).group):
        return ledger
    return ledger.with_entries([Entry(LAST, group="on", since_s=wall_s) if settings else Entry(LAST)])


def judge_runs(ledger: Ledger, settings: Nightly | None, wall_s: float) -> Iterator[Alert]:
    entry = ledger.entry(LAST)
    if settings is None or not entry.group:
        return
    if wall_s - entry.since_s > STOPPED_S:
        text = f"{settings.node} is in charge, and has finished none for two days, so nothing is updated"
        advice = (
            f"If it is up, see `journalctl -u {UNIT}` there. To put another Pi in charge: picluster nightly on --node NAME"
        )
        yield Alert(Topic.NIGHTLY.key(), "The nightly runs have stopped", CLOCK_S, Severity.WARNING, text, advice)
    else:
        yield Alert(Topic.NIGHTLY.key(), "The nightly run works again", 0.0)
