"""Parses the rule of one of Traefik's routers, such as ``Host(`a.home`) && PathPrefix(`/admin`)``."""

from __future__ import annotations

import re
from collections import deque
from dataclasses import dataclass
from fnmatch import fnmatchcase

from picluster.core.frozen import frozen_dataclass
from picluster.inventory.site_paths import EXACT, covers_path, is_site_path

TOKEN = re.compile(r'`[^`]*`|"[^"\\]*"|&&|\|\||\w+|\S')
MOST_MATCHES = 1_000
ANY_HOST = "*"


@frozen_dataclass
class Match:
    """One alternative of a rule."""

    host: str = ANY_HOST
    path: str = ""
    doubt: str = ""
    """The condition that sites lack. With one, the rule matches only some requests for this host and path, or none."""

    def covers(self, host: str, path: str) -> bool:
        return fnmatchcase(host, self.host) and covers_path(self.path, path)


def parse_rule(rule: str, *, allows_lists: bool) -> list[Match]:
    """Parse a router's rule into alternatives of host and path, which together cover all that the rule matches.

    A rule that is not understood gives one doubtful match for everything. With `allows_lists` a matcher such as `Host` may
    have several values, which only Traefik 2 allows.
    """
    parser = _RuleParser(deque(TOKEN.findall(rule)), allows_lists)
    try:
        matches = parser.read_alternatives()
    except (ValueError, IndexError, RecursionError):
        matches = []
    if matches and not parser.tokens:
        return matches
    return [Match(doubt="unrecognised syntax")]


@dataclass
class _RuleParser:
    """A recursive descent parser that consumes the tokens of a rule."""

    tokens: deque[str]
    allows_lists: bool

    def read_alternatives(self) -> list[Match]:
        matches = self._read_conjunction()
        while self._accept_token("||"):
            matches += self._read_conjunction()
        return matches

    def _read_conjunction(self) -> list[Match]:
        """Parse operands that are joined by `&&`, and return the intersections of their matches."""
        matches = self._read_operand()
        while self._accept_token("&&"):
            next_matches = self._read_operand()
            matches = [
                intersection for match in matches for other in next_matches if (intersection := _intersect(match, other))
            ]
            if len(matches) > MOST_MATCHES:
                raise ValueError("too many alternatives")
        return matches

    def _read_operand(self) -> list[Match]:
        """Parse a negation, an expression in parentheses or a matcher such as `Host(…)`, and return its matches."""
        if self._accept_token("!"):
            self._read_operand()
            return [Match(doubt="a negation")]
        if self._accept_token("("):
            matches = self.read_alternatives()
        else:
            matcher = self._expect_token(r"\w+")
            self._expect_token(r"\(")
            values: list[str] = []
            while not values or self._accept_token(","):
                values.append(self._expect_token(r'[`"].+')[1:-1])
            doubt = "a list that only Traefik 2 accepts" if len(values) > 1 and not self.allows_lists else ""
            matches = [_read_matcher(matcher, value, doubt) for value in values]
        self._expect_token(r"\)")
        return matches

    def _accept_token(self, token: str) -> bool:
        """Consume the next token if it is this one, and return whether it was."""
        return bool(self.tokens and self.tokens[0] == token and self.tokens.popleft())

    def _expect_token(self, pattern: str) -> str:
        """Consume and return the next token. Raises ValueError if it does not match the pattern."""
        if not re.fullmatch(pattern, self.tokens[0]):
            raise ValueError("unexpected token")
        return self.tokens.popleft()


def _read_matcher(matcher: str, value: str, doubt: str) -> Match:
    """Return the match for one value of `Host`, `Path` or `PathPrefix`. Any other matcher gives a doubtful match for
    all."""
    kind = matcher.lower()
    if kind == "host":
        host = value.lower()
        return Match(host.removesuffix(".") if host.count(".") > 1 else host, doubt="a wildcard" if "*" in host else doubt)
    if kind not in ("path", "pathprefix"):
        return Match(doubt=matcher)
    prefix = "" if value == "/" else value
    path = value + EXACT if kind == "path" else prefix
    if value and EXACT not in value and is_site_path(path):
        return Match(path=path, doubt=doubt)
    return Match(doubt="a path with special characters")


def _intersect(first: Match, second: Match) -> Match | None:
    """Return what both match, or None if no request does."""
    wider_host, host = sorted((first.host, second.host), key=lambda name: ("*" not in name, name != ANY_HOST))
    shorter_path, path = sorted((first.path, second.path), key=len)
    if ("*" in host or fnmatchcase(host, wider_host)) and covers_path(shorter_path, path):
        return Match(host, path, first.doubt or second.doubt)
    return None
