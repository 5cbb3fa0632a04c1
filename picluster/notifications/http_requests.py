"""The HTTP request for each kind of receiver. Messages go into a JSON body and never into a header, so any text is safe."""

from __future__ import annotations

import json
from base64 import b64encode
from collections.abc import Callable, Mapping, Sequence
from dataclasses import field, replace
from datetime import UTC, datetime
from urllib.parse import unquote, urlsplit

from picluster import __version__
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.events import Severity
from picluster.notifications.rules.ledger import Message
from picluster.notifications.rules.sender_choice import combine_messages
from picluster.notifications.settings import Kind, Receiver

LATE_S = 120.0
"""A message that is sent later than this says when it was written."""
NTFY = {Severity.INFO: (3, "white_check_mark"), Severity.WARNING: (3, "warning"), Severity.BAD: (4, "rotating_light")}
"""Priority and tag; the apps show these tags as emojis (https://docs.ntfy.sh/publish/)."""


@frozen_dataclass
class Request:
    secure: bool
    host: str
    port: int
    path: str = field(repr=False)
    headers: Mapping[str, str] = field(repr=False, hash=False)
    body: bytes | None = field(repr=False)
    """The body of a POST; None for a GET."""


def prepare_outgoing_message(
    messages: Sequence[Message], cluster: str, wall_s: float, format_time: Callable[[float], str]
) -> Message:
    """Combine the messages into the one that is sent, with the cluster's name in its title and a note if it is late.
    `wall_s` is now, in seconds since 1970; only a single message older than `LATE_S` gets the note. `format_time` turns a
    message's time into text."""
    message = (
        messages[0]
        if len(messages) == 1
        else combine_messages(messages, [format_time(message.at_s) for message in messages])
    )
    delay_note = (
        f"(Delayed, from {format_time(message.at_s)}.) " if len(messages) == 1 and wall_s - message.at_s > LATE_S else ""
    )
    return replace(message, title=f"{cluster}: {message.title}", text=delay_note + (message.text or message.title))


def build_receiver_request(receiver: Receiver, cluster: str, message: Message | None) -> Request:
    """Build the HTTP request that delivers the message to an ntfy or webhook receiver, or a ping if `message` is None.
    `cluster` is the cluster's name, which only a webhook gets as a field."""
    url = urlsplit(receiver.url)
    path = url.path or "/"
    headers = {"User-Agent": f"picluster/{__version__}", "Connection": "close"}
    if receiver.token:
        headers["Authorization"] = f"Bearer {receiver.token}"
    elif url.username or url.password:
        login = f"{unquote(url.username or '')}:{unquote(url.password or '')}"
        headers["Authorization"] = f"Basic {b64encode(login.encode()).decode()}"
    body = None
    if message is not None:
        content: dict[str, object] = {"title": message.title, "message": message.text}
        if receiver.kind is Kind.NTFY:
            root, _, topic = path.rpartition("/")
            priority, tag = NTFY[message.severity]
            path = f"{root}/"
            content = {**content, "topic": topic, "priority": priority, "tags": [tag]}
        else:
            time = datetime.fromtimestamp(message.at_s, UTC).isoformat(timespec="seconds")
            content |= {"cluster": cluster, "id": message.id, "time": time, "severity": message.severity.value}
            content |= {"about": list(message.about), "resolved": message.resolved}
        body = json.dumps(content, ensure_ascii=False).encode()
        headers["Content-Type"] = "application/json"
    secure = url.scheme == "https"
    port = url.port or (443 if secure else 80)
    return Request(secure, url.hostname or "", port, path + (f"?{url.query}" if url.query else ""), headers, body)
