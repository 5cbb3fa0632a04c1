"""The receivers of a cluster. They are secrets, so they are in `notify.json` among the cluster's secrets, and not in the
inventory."""

from __future__ import annotations

import enum
import json
import re
from dataclasses import field
from urllib.parse import urlsplit

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.serialization import from_plain, to_plain
from picluster.errors import PiclusterError

FORMAT = 1
TOPIC = re.compile(r"[-_A-Za-z0-9]{1,64}")
VISIBLE_ASCII = re.compile(r"[!-~]*")
APPRISE_URL = re.compile(r"[A-Za-z][A-Za-z0-9]*://\S+")


class Kind(enum.Enum):
    NTFY = "ntfy"
    WEBHOOK = "webhook"
    APPRISE = "apprise"
    PING = "ping"
    """A URL that gets no messages but a request every minute, and raises an alarm when the requests stop."""


@frozen_dataclass
class Receiver:
    name: str
    kind: Kind
    id: str
    """A random ID, so that a new receiver does not get the messages that waited for an earlier one of the same name."""
    url: str = field(repr=False)
    token: str = field(default="", repr=False)

    @property
    def displayed_address(self) -> str:
        """The part of the URL that is safe to show: the host, or for Apprise only the scheme, since its host can be a
        token."""
        return f"{self.url.partition(':')[0]}://…" if self.kind is Kind.APPRISE else urlsplit(self.url).hostname or ""


@frozen_dataclass
class Expiry:
    """When a certificate ends. `picluster up` adds these to the nodes' copy of the settings."""

    site: str
    ends_s: float
    begins_s: float = 0.0


@frozen_dataclass
class Settings:
    key: str = field(repr=False)
    """The key that authenticates the datagrams between notifiers."""
    receivers: tuple[Receiver, ...] = ()
    certificates: tuple[Expiry, ...] = ()
    format: int = FORMAT
    new_versions: bool = True
    """Whether a weekly message names the images that have newer tags."""
    timers: tuple[str, ...] = ()
    """The full names of the scheduled commands, which the inventory of a node lacks."""


def settings_text(settings: Settings) -> str:
    return json.dumps(to_plain(settings), indent=2) + "\n"


def read_settings(content: bytes, source: str) -> Settings:
    """Parse and validate the content of `notify.json`. Raises PiclusterError, which quotes nothing of the file. `source` is
    the file's name for that error."""
    try:
        settings = from_plain(Settings, json.loads(content))
    except (TypeError, ValueError):
        raise PiclusterError(f"{source} is damaged. Restore it, or delete it and run: picluster notify add") from None
    if settings.format > FORMAT:
        raise PiclusterError(f"{source} was written by a newer version of picluster. Upgrade picluster here")
    for receiver in settings.receivers:
        check_receiver(receiver)
    return settings


def check_receiver(receiver: Receiver) -> None:
    """Raise PiclusterError if the receiver's URL or token is malformed. The error quotes neither."""
    if not VISIBLE_ASCII.fullmatch(receiver.token):
        raise PiclusterError(f"the token for {receiver.name} contains spaces or special characters. Copy it again")
    if receiver.kind is Kind.APPRISE:
        if not (APPRISE_URL.fullmatch(receiver.url) and receiver.url.isprintable()):
            raise PiclusterError(f"the address of {receiver.name} is not an Apprise URL, such as tgram://TOKEN/CHAT")
    elif not _is_web_address(receiver.url):
        raise PiclusterError(
            f"the address of {receiver.name} is not a URL such as https://example.org/path. Encode special characters as %XX"
        )
    elif receiver.kind is Kind.NTFY and not TOPIC.fullmatch(urlsplit(receiver.url).path.rpartition("/")[2]):
        raise PiclusterError(
            f"the address of {receiver.name} does not end with a topic, as in https://ntfy.example.org/TOPIC"
        )


def _is_web_address(url: str) -> bool:
    """Return whether the text is a valid HTTP or HTTPS URL of visible ASCII characters."""
    try:
        parts = urlsplit(url)
        host = (parts.hostname or "").encode("idna")
        return bool(VISIBLE_ASCII.fullmatch(url) and parts.scheme in ("http", "https") and host and parts.port != 0)
    except ValueError:
        return False
