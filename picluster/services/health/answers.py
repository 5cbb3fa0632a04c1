"""What a visitor gets from a port. Migrations and updates compare it before and after their change."""

from __future__ import annotations

from picluster.core.frozen import frozen_dataclass

NON_HTTP_PORTS = frozenset((53, 139, 445, 502, 514, 601, 1883, 2003, 3306, 5432, 5672, 6379, 6638, 8883, 9100, 11211, 27017))
"""Nothing is sent to these ports. Valkey would log a request as an attack, and a printer would print it."""


@frozen_dataclass
class Answer:
    """Holds what a client without a login gets, after the redirects that stay at the same place."""

    is_given: bool
    status: int = 0
    """This is 0 for another protocol than HTTP."""
    path: str = ""
    """The redirects have led to this path. It is empty if they have not changed it, and `ANY_PATH` if it varies."""
    leaves_for: str = ""
    """The last redirect leads to this other host or port."""

    @property
    def is_working(self) -> bool:
        """Whether an answer came, and was no server error (5xx)."""
        return self.is_given and self.status < 500

    @property
    def is_served(self) -> bool:
        """Whether the app itself has surely answered: with neither 5xx nor 404, which a proxy says for an unknown route."""
        return self.is_working and self.status != 404

    def __str__(self) -> str:
        """Return the answer as a phrase for messages, such as `200 for /login` or `nothing`."""
        if self.leaves_for:
            return f"a redirect to {self.leaves_for}"
        if not self.status:
            return "no HTTP" if self.is_given else "nothing"
        return f"{self.status} for {self.path}" if self.path not in ("", ANY_PATH) else str(self.status)


ANY_PATH = "*"
SILENCE = Answer(is_given=False)
