"""Parses the rule of one of Traefik's routers, such as ``Host(`a.home`) && PathPrefix(`/admin`)``."""

from __future__ import annotations

import re
from collections import deque
from dataclasses import dataclass
from fnmatch import fnmatchcase

from picluster.inventory.site_paths import EXACT, covers_path, is_site_path

TOKEN = re.compile(r'`[^`]*`|"[^"\\]*"|&&|\|\||\w+|\S')
MOST_MATCHES = 1_000
ANY_HOST = "*"


@dataclass(frozen=True, slots=True)
class Match:
    """One alternative of a rule."""

    host: str = ANY_HOST
    path: str = ""
    doubt: str = ""
    """The condition that sites lack. With one, the rule matches only some requests for this host and path, or none."""

    def covers(self, host: str, path: str) -> bool:
        return fnmatchcase(host, self.host) and covers_path(self.path, path)


def parse_rule(rule: str, *, allows_lists: bool) -> list[Match]:
    """Return the alternatives, which together cover all that the rule matches. Only version 2 allows lists of values."""
    parser = _RuleParser(deque(TOKEN.findall(rule)), allows_lists)
    try:
        matches = parser.read_alternatives()
    except (ValueError, IndexError, RecursionError):
        matches = []
    if matches and not parser.tokens:
        return matches
    return [Match(doubt="a form that is not understood")]


@dataclass
class _RuleParser:
    tokens: deque[str]
    allows_lists: bool

    def read_alternatives(self) -> list[Match]:
        matches = self._read_conditions()
        while self._accept("||"):
            matches += self._read_conditions()
        return matches

    def _read_conditions(self) -> list[Match]:
        matches = self._read_operand()
        while self._accept("&&"):
            others = self._read_operand()
            matches = [both for match in matches for other in others if (both := _intersect(match, other))]
            if len(matches) > MOST_MATCHES:
                raise ValueError("too many alternatives")
        return matches

    def _read_operand(self) -> list[Match]:
        if self._accept("!"):
            self._read_operand()
            return [Match(doubt="a negation")]
        if self._accept("("):
            matches = self.read_alternatives()
        else:
            matcher = self._expect(r"\w+")
            self._expect(r"\(")
            values: list[str] = []
            while not values or self._accept(","):
                values.append(self._expect(r'[`"].+')[1:-1])
            doubt = "a list that only Traefik 2 takes" if len(values) > 1 and not self.allows_lists else ""
            matches = [_read_matcher(matcher, value, doubt) for value in values]
        self._expect(r"\)")
        return matches

    def _accept(self, token: str) -> bool:
        return bool(self.tokens and self.tokens[0] == token and self.tokens.popleft())

    def _expect(self, pattern: str) -> str:
        if not re.fullmatch(pattern, self.tokens[0]):
            raise ValueError("unexpected token")
        return self.tokens.popleft()


def _read_matcher(matcher: str, value: str, doubt: str) -> Match:
    kind = matcher.lower()
    if kind == "host":
        host = value.lower()
        return Match(host.removesuffix(".") if host.count(".") > 1 else host, doubt="a wildcard" if "*" in host else doubt)
    if kind not in ("path", "pathprefix"):
        return Match(doubt=matcher)
    path = value + EXACT if kind == "path" else "" if value == "/" else value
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
