"""Makes a receiver from the owner's answers, and shows a phone how to subscribe."""

from __future__ import annotations

import itertools
import os
import sys
from collections.abc import Collection
from pathlib import Path
from urllib.parse import urlsplit

from picluster.core.console.dialogue import ask_at_terminal, show_lines
from picluster.core.console.options import YesOption, option
from picluster.core.console.qr_code import show_qr_code
from picluster.core.model.text_encoding import decode
from picluster.core.secret_files import list_significant_lines, unquote_secret_value
from picluster.errors import AccessError, PiclusterError
from picluster.inventory.value_reader import NAME
from picluster.notifications.settings import Kind, Receiver, check_receiver

PUBLIC_SERVER = "https://ntfy.sh"
QUESTIONS = {
    Kind.WEBHOOK: "The URL that receives each message as JSON (not shown): ",
    Kind.APPRISE: "The URL for Apprise, such as tgram://TOKEN/CHAT (not shown): ",
    Kind.PING: "The URL to ping every minute (not shown): ",
}


class ReceiverOptions(YesOption):
    """Answers the questions about a new receiver in advance."""

    server: str | None = option("--server", metavar="URL", help=f"the ntfy server (default: {PUBLIC_SERVER})")
    secret_file: str | None = option(
        "--secret-file",
        metavar="FILE",
        help="read the receiver's URL from this file, and a token from its second line; - for stdin (default: ask)",
    )
    name: str | None = option("--name", help="the receiver's name (default: its kind)")


def create_receiver(kind: Kind, cluster: str, taken_names: Collection[str], options: ReceiverOptions) -> Receiver:
    """Return a new receiver with an unused name, whose URL and token come from a file or from questions to the owner.
    `taken_names` are those of the existing receivers: a default name gets a number to avoid them, and a chosen name among
    them is refused.

    Raises PiclusterError if the options or answers are invalid.
    """
    if options.server and (kind is not Kind.NTFY or options.secret_file):
        raise PiclusterError("--server is only for a new ntfy topic; it cannot be used with another kind or --secret-file")
    if options.name and (options.name in taken_names or not NAME.fullmatch(options.name)):
        raise PiclusterError(f"the name {options.name!r} is taken or invalid. Use only letters a-z, digits and -")
    default_names = (f"{kind.value}-{number}" if number > 1 else kind.value for number in itertools.count(1))
    name = options.name or next(name for name in default_names if name not in taken_names)
    url, token = (
        _read_url_and_token(options.secret_file) if options.secret_file else _ask_url_and_token(kind, cluster, options)
    )
    if token and kind is Kind.APPRISE:
        raise PiclusterError("Apprise expects its tokens in the URL. Remove the second line of the file")
    receiver = Receiver(name, kind, os.urandom(4).hex(), url, token)
    check_receiver(receiver)
    return receiver


def _read_url_and_token(file: str) -> tuple[str, str]:
    """Read a URL and an optional token from the two lines of a file, or of stdin for `-`."""
    content = sys.stdin.buffer.read() if file == "-" else Path(file).read_bytes()
    lines = [unquote_secret_value(line) for _, line in list_significant_lines(decode(content, file).text)]
    if len(lines) not in (1, 2):
        raise PiclusterError(f"{file} has {len(lines)} lines. Put the URL on the first line and any token on the second")
    return lines[0], "".join(lines[1:])


def _ask_url_and_token(kind: Kind, cluster: str, options: ReceiverOptions) -> tuple[str, str]:
    """Ask the owner for the receiver's URL, or for ntfy its server and token, and return (URL, token).

    The URL for ntfy gets a new random topic. With `--server` or `--yes`, ntfy needs no question and gets no token. Raises
    PiclusterError if there is no terminal to ask at.
    """
    try:
        if kind is not Kind.NTFY:
            return ask_at_terminal(QUESTIONS[kind], secret=True).strip(), ""
        server = options.server or ""
        token = ""
        if not server and not options.yes:
            server = ask_at_terminal(
                f"The ntfy server [{PUBLIC_SERVER}, which is free but can read the messages]: ", secret=False
            )
            token = ask_at_terminal("Its access token, if it needs one (not shown): ", secret=True).strip() if server else ""
    except AccessError as error:
        hint = "--server URL" if kind is Kind.NTFY else "--secret-file FILE"
        raise PiclusterError(f"there is no terminal to ask for the receiver's URL. Specify it with {hint}") from error
    # Whoever knows a topic can read it, so its name is the password.
    return f"{(server or PUBLIC_SERVER).rstrip('/')}/{cluster}-{os.urandom(10).hex()}", token


def subscription_link(receiver: Receiver) -> tuple[str, str, str]:
    """Return the ntfy server, the topic, and the link that subscribes in the Android app
    (https://docs.ntfy.sh/subscribe/phone/)."""
    url = urlsplit(receiver.url)
    host = url.netloc.rpartition("@")[2]
    (root, _, topic) = url.path.rpartition("/")
    return (
        f"{url.scheme}://{host}{root}",
        topic,
        f"ntfy://{host}{url.path}" + ("?secure=false" if url.scheme == "http" else ""),
    )


def show_subscription(receiver: Receiver) -> None:
    """Print a QR code and instructions for subscribing to the receiver's ntfy topic on a phone."""
    server, topic, link = subscription_link(receiver)
    show_qr_code(link)
    show_lines(
        "Install the ntfy app on your phone. On Android, scan this code; on an iPhone, tap + and enter:",
        f"  server  {server}",
        f"  topic   {topic}",
    )
