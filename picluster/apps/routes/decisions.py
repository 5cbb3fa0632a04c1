"""What becomes of a route, with the sentence that the plan has for it."""

from __future__ import annotations

import enum
from collections.abc import Iterator, Sequence

from picluster.apps.routes.route import Route
from picluster.core.frozen import frozen_dataclass
from picluster.inventory.site_users import LOCKED, format_password_command


class RouteOutcome(enum.Enum):
    """The things that can become of a route of the old proxy."""

    MOVES = "moves"
    """The route becomes a site for an app that moves in."""
    STAYS = "stays"
    """The route becomes a site with `to`, for something that stays where it is."""
    EXISTS = "exists"
    """The route leads to nothing that moves now, and the inventory has a site for it already."""
    STRANDED = "stranded"
    """The owner's site leads to a port of the old machine, which its app leaves."""
    CLOSED = "closed"
    """The route becomes no site."""


@frozen_dataclass
class RouteDecision:
    """The outcome for one route, with the advice for the owner."""

    route: Route
    """The route. If it stays closed, its objection is the reason."""
    outcome: RouteOutcome
    destination: str = ""
    """The `service` or `to` of its site."""
    advice: str = ""
    password_files: tuple[tuple[str, str], ...] = ()
    """The users whose hashes HAProxy cannot check, each with the file that has the password instead."""

    @property
    def is_new_site(self) -> bool:
        return self.outcome in (RouteOutcome.MOVES, RouteOutcome.STAYS)

    @property
    def locked_users(self) -> list[str]:
        """The users who need a new password for the route's site, since their hashes cannot be used."""
        login = self.route.access.login if self.is_new_site else None
        return [user for user, password_hash in login.hashes.items() if password_hash == LOCKED] if login else []

    @property
    def needs_attention(self) -> bool:
        """Whether there is more to say than that the route moves with its app, and with all of its access rules."""
        has_remark = self.advice or self.password_files or self.locked_users or self.route.access.lost_effects
        return self.outcome is not RouteOutcome.MOVES or bool(has_remark)

    def describe(self) -> str:
        return ". ".join(filter(None, (self._describe_outcome(), self.advice)))

    def _describe_outcome(self) -> str:
        """Return a sentence that says which site the route becomes and with which access rules, or why it becomes none."""
        access = self.route.access
        if self.outcome is RouteOutcome.CLOSED:
            return f"{self.route.key} cannot become a site because {access.objection}"
        if self.outcome is RouteOutcome.STRANDED:
            return f"{self.route.key} points to the old machine and will stop working after the migration"
        if self.outcome is RouteOutcome.EXISTS:
            return f"{self.route.key} is already a site and is unchanged"
        sentence = f"{self.route.key} becomes a site for {self.destination}"
        if self.outcome is RouteOutcome.STAYS:
            sentence += ", which stays where it is"
        if access.login:
            sentence += ", with its login" if access.login.hashes else f", with your list of users {access.login.name}"
        if access.is_https_only:
            sentence += ", HTTPS only"
        if access.allow is not None:
            sentence += f", only from {' and '.join(access.format_allow()) or 'no address'}"
        if self.outcome is RouteOutcome.STAYS and (access.login or access.allow is not None):
            sentence += ". That address has no access rule"
        if access.lost_effects:
            sentence += f". Not carried over: {', '.join(access.lost_effects)}"
        return sentence

    def as_json(self) -> dict[str, str]:
        files = (f"The password of {user} is in {file}" for user, file in self.password_files)
        return {"route": self.route.key, "fate": self.outcome.value, "text": ". ".join([self.describe(), *files])}


def close_route(route: Route, objection: str = "") -> RouteDecision:
    """Return the decision on a route that becomes no site. `objection` is the reason, unless the route has one already."""
    return RouteDecision(route.close(objection), RouteOutcome.CLOSED)


def describe_route_decisions(decisions: Sequence[RouteDecision]) -> Iterator[str]:
    """Yield the paragraph "Routes:" of a plan: a line for each route, and warnings for users who need new passwords."""
    if decisions:
        yield "Routes:"
    for decision in sorted(decisions, key=lambda decision: decision.route.key):
        yield f"{'!' if decision.outcome in (RouteOutcome.CLOSED, RouteOutcome.STRANDED) else ' '} {decision.describe()}"
        for user, file in decision.password_files:
            yield f"!   HAProxy cannot check the password hash of {user}, whose new password is in {file}"
            yield "    To keep the old password, put it in that file before picluster up"
        for user in decision.locked_users:
            command = format_password_command(user, decision.route.key)
            yield f"!   HAProxy cannot use the password hash of {user}, who is locked out. After picluster up, run {command}"
