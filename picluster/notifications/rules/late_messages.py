"""A lost majority often cannot be told until it is back, as when the switch was off. The owner then gets one message."""

from __future__ import annotations

from collections.abc import Sequence

from picluster.core.frozen import replace
from picluster.notifications.rules.alert import Topic
from picluster.notifications.rules.ledger import Ledger, Message
from picluster.notifications.rules.wording import join_sentences

MAJORITY = Topic.MAJORITY.key()
PAST_TITLE = "The cluster had no majority for a while"
PAST_TEXT = "Some or all Pis could not reach each other, and no message could be sent until now"


def list_sendable_messages(ledger: Ledger, receiver: str, *, has_majority: bool) -> dict[Message, tuple[str, ...]]:
    """Return the messages to send to the receiver, each with the IDs of the ledger's messages that it stands for.

    A message that there is no majority waits for its end once that is no longer true, and the two become one.
    """
    waiting = ledger.waiting_for(receiver)
    entry = ledger.entry(MAJORITY)
    is_end_near = has_majority and entry.is_open and not entry.flapping
    sendable: dict[Message, tuple[str, ...]] = {}
    losses: list[str] = []
    for position, message in enumerate(waiting):
        if message.about == (MAJORITY,) and not message.resolved and (is_end_near or _has_end(waiting[position:])):
            losses.append(message.id)
        elif losses and _has_end([message]):
            past = replace(message, title=PAST_TITLE, text=join_sentences(PAST_TEXT, message.text))
            sendable[past] = (*losses, message.id)
            losses = []
        else:
            sendable[message] = (message.id,)
    return sendable


def _has_end(messages: Sequence[Message]) -> bool:
    return any(message.resolved and MAJORITY in message.about for message in messages)
