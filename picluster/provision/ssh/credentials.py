"""The passwords and key files of the owner, who is asked for each only once. Passwords are kept only in memory."""

from __future__ import annotations

import threading
from collections.abc import Callable
from pathlib import Path

import paramiko
from cryptography.exceptions import UnsupportedAlgorithm
from paramiko.pkey import UnknownKeyType

from picluster.errors import AccessError

Ask = Callable[[str], str]
"""Asks the user and returns the answer. Raises AccessError without a terminal."""

MOST_QUESTIONS = 3
"""For one password or passphrase, as with `ssh` (`NumberOfPasswordPrompts`, man 5 ssh_config)."""
MOST_GUESSES = 3
"""How many passwords of other accounts are tried before the user is asked."""
KEY_FILE_ERRORS = (OSError, ValueError, TypeError, UnsupportedAlgorithm, UnknownKeyType, paramiko.SSHException)
"""Errors of reading a private key: missing, unknown encryption, a type that paramiko lacks (FIDO)."""


class Password:
    """A text that no traceback or log shows."""

    __slots__ = ("_text",)

    def __init__(self, text: str) -> None:
        self._text = text

    def reveal(self) -> str:
        return self._text

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Password) and other._text == self._text

    def __hash__(self) -> int:
        return hash(self._text)

    def __repr__(self) -> str:
        return "Password()"


KnownPasswords = dict[tuple[str, bool], Password]
"""By the account, such as `pi on pi3`, and whether it is for sudo. The latest comes last."""


class Credentials:
    """Keys and passwords for all nodes. `key_file` is the controller's private key, and may be missing. `before` is called
    before the user is asked for a password, and may wait. `passwords` are those typed so far; new ones are added."""

    def __init__(
        self,
        key_file: Path | None,
        ask: Ask,
        before: Callable[[], None] = lambda: None,
        passwords: KnownPasswords | None = None,
    ) -> None:
        self.key_file = key_file
        self._ask = ask
        self._before_prompt = before
        self.prompt_lock = threading.Lock()
        """Allows one question at a time. No other code waits for the user."""
        self._lock = threading.Lock()
        self.passwords = {} if passwords is None else passwords
        self.sudo_asked: set[str] = set()
        """The nodes on which sudo wanted a password."""
        self._keys: dict[str, paramiko.PKey | None] = {}
        self._for_jumps: Credentials | None = None
        self.questions = 0
        """The number of times that the user was asked for a password or passphrase."""

    def ask_for_password(self, question: str) -> str:
        self._before_prompt()
        self.questions += 1
        return self._ask(question)

    @property
    def jump_host_credentials(self) -> Credentials:
        """Separate credentials for jump hosts, which must not receive a node's password."""
        with self._lock:
            self._for_jumps = self._for_jumps or Credentials(None, self._ask)
            return self._for_jumps

    def load_key(self, path: str) -> paramiko.PKey | None:
        """Return the private key in a file, which is read only once, or None if it has no usable key. For an encrypted key
        the user is asked for the passphrase, and may leave it empty."""
        with self._lock:
            if path not in self._keys:
                self._keys[path] = self._read_key_file(path)
            return self._keys[path]

    def _read_key_file(self, path: str) -> paramiko.PKey | None:
        try:
            return paramiko.PKey.from_path(path)
        except (TypeError, paramiko.PasswordRequiredException):  # errors of cryptography and paramiko for the same case
            return self._decrypt_key_file(path)
        except KEY_FILE_ERRORS:
            return None

    def _decrypt_key_file(self, path: str) -> paramiko.PKey | None:
        for attempt in range(MOST_QUESTIONS):
            self.questions += 1
            try:
                passphrase = self._ask(
                    f"{'Wrong passphrase. ' if attempt else ''}Passphrase for {path} (Enter skips this key): "
                )
                return paramiko.PKey.from_path(path, passphrase.encode()) if passphrase else None
            except ValueError:
                continue
            except (AccessError, *KEY_FILE_ERRORS):
                break
        return None


class PasswordAttempts:
    """The passwords for one login, or one use of sudo: the account's own, then some of other accounts, then typed ones.

    Only typed ones count as the owner's attempts.
    """

    def __init__(
        self, credentials: Credentials, account: str, *, for_sudo: bool = False, guesses: int = MOST_GUESSES
    ) -> None:
        self._credentials = credentials
        self._account = account
        self._purpose = (account, for_sudo)
        self._label = f"{account}, for sudo" if for_sudo else account
        self._guesses_left = guesses
        self._typed = 0
        self.current: Password | None = None
        """The password whose verdict is outstanding."""
        self.refused: list[Password] = []

    @property
    def are_used_up(self) -> bool:
        return self._typed == MOST_QUESTIONS and self.current is None

    def choose(self) -> Password:
        """Return the password to try, the same one until it is refused. Raises AccessError if the user gives none."""
        if self.current is None:
            with self._credentials.prompt_lock:
                self.current = self._recall() or self._ask()
        return self.current

    def record_refusal(self) -> None:
        """A password that its own account refuses was mistyped, so other accounts no longer try it."""
        if self.current is not None:
            if self._credentials.passwords.get(self._purpose) == self.current:
                self._credentials.passwords.pop(self._purpose, None)
            self.refused.append(self.current)
            self.current = None

    def record_success(self) -> None:
        if self.current is not None:
            self._remember(self.current)

    def _recall(self) -> Password | None:
        known = {
            purpose: password
            for purpose, password in self._credentials.passwords.copy().items()
            if password not in self.refused
        }
        if own := known.get(self._purpose) or known.get((self._account, False)):
            return own
        if not known or not self._guesses_left:
            return None
        self._guesses_left -= 1
        return known.popitem()[1]

    def _ask(self) -> Password:
        answer = self._credentials.ask_for_password(
            f"{'Permission denied. ' if self._typed else ''}Password for {self._label}: "
        )
        if not answer:
            raise AccessError(f"no password was given for {self._label}")
        self._typed += 1
        self._remember(password := Password(answer))
        return password

    def _remember(self, password: Password) -> None:
        self._credentials.passwords.pop(self._purpose, None)
        self._credentials.passwords[self._purpose] = password
