"""Settings that are not a single file: names, clock, packages, kernel, user, software.

Where the node has a running state, it is compared: the kernel's host name, its settings, its clock.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from picluster.errors import ProvisionError
from picluster.provision import steps
from picluster.provision.facts import Facts, Question
from picluster.provision.plan import Change
from picluster.provision.resources import Line, difference
from picluster.provision.software import wheels
from picluster.provision.steps import Blob, Step

CLOCK_ERROR_S = 60.0
"""A larger error is corrected at once, since certificates and package lists would be refused. A smaller one is left to the
node's own synchronisation, which does not jump."""
SPANS = ((365 * 86_400, "years"), (86_400, "days"), (3_600, "hours"), (60, "minutes"))
ENVIRONMENTS = "environments"
"""The stamp that lists all environments that were begun and not removed yet, one path per line."""
NO_SUCH_PACKAGES = "no-such-packages"
"""The stamp with the names of packages that apt did not know (`picluster.provision.remote.steps.apt`)."""
SAME_ZONES = {"Etc/UTC": "UTC", "": "UTC"}
"""A node without /etc/localtime uses UTC (man 5 localtime)."""


@dataclass(frozen=True, slots=True)
class Clock:
    """Sets the clock. Before the Pi 5, no Pi has a clock that runs without power."""

    part: str
    now_s: float
    """The controller's time, in seconds since 1970."""

    @property
    def question(self) -> Question:
        return Question()

    def changes(self, facts: Facts) -> Iterator[Change]:
        error_s = facts.clock_s - self.now_s
        if abs(error_s) > CLOCK_ERROR_S and not facts.synchronised:
            set_it = steps.Run("date", "-u", "-s", f"@{self.now_s:.0f}")
            yield Change(self.part, "clock", f"is {span(error_s)} {'ahead' if error_s > 0 else 'behind'}", (set_it,))


@dataclass(frozen=True, slots=True)
class HostName:
    part: str
    name: str

    @property
    def question(self) -> Question:
        return Question(files=("/etc/hostname", "/etc/hosts"))

    @property
    def mark(self) -> str:
        return self.name

    def changes(self, facts: Facts) -> Iterator[Change]:
        reason = self._reason(facts)
        if reason:
            diff = difference("/etc/hostname", _content(facts, "/etc/hostname"), f"{self.name}\n".encode())
            old_name = facts.host_name
            meaning = f"the node's name replaces the host name {old_name}, so {old_name}.local stops answering"
            step = steps.SetHostName(self.name)
            yield Change(self.part, "host name", reason, (step,), diff, meaning="" if old_name == self.name else meaning)

    def _reason(self, facts: Facts) -> str:
        if facts.host_name != self.name:
            return f"is {facts.host_name}"
        if _content(facts, "/etc/hostname").decode(errors="replace").strip() != self.name:
            return "changes at the next boot"
        lines = _content(facts, "/etc/hosts").decode(errors="replace").splitlines()
        own = [line.partition("#")[0].split() for line in lines]
        known = any(words[1:2] and words[0] == "127.0.1.1" and self.name in words[1:] for words in own)
        return "" if known else "is not in /etc/hosts, so every sudo asks a name server"


@dataclass(frozen=True, slots=True)
class TimeZone:
    part: str
    zone: str

    @property
    def file(self) -> str:
        return f"/usr/share/zoneinfo/{self.zone}"

    @property
    def question(self) -> Question:
        return Question(files=("/etc/timezone",), secrets=(self.file,), packages=("tzdata",), links=("/etc/localtime",))

    def changes(self, facts: Facts) -> Iterator[Change]:
        found = SAME_ZONES.get(facts.time_zone, facts.time_zone)
        if found != SAME_ZONES.get(self.zone, self.zone):
            if "tzdata" in facts.packages and self.file not in facts.files:
                fix = "Correct [system] time_zone in the inventory: `timedatectl list-timezones` lists all"
                raise ProvisionError(f"this system has no time zone {self.zone}. {fix}")
            yield Change(self.part, "time zone", f"is {found}", tuple(self._steps(facts)))

    def _steps(self, facts: Facts) -> Iterator[Step]:
        # Debian up to bookworm also has the name in a file; newer releases do not.
        if "/etc/timezone" in facts.files:
            yield steps.Write("/etc/timezone", f"{self.zone}\n".encode())
        yield steps.MakeLink("/etc/localtime", self.file)


@dataclass(frozen=True, slots=True)
class Locale:
    """The locale is generated first and set last, so a node never uses a missing one."""

    part: str
    name: str
    """`de_DE.UTF-8`."""

    @property
    def question(self) -> Question:
        return Question(files=("/etc/default/locale", "/etc/locale.conf", "/etc/locale.gen"), links=("/etc/default/locale",))

    def changes(self, facts: Facts) -> Iterator[Change]:
        if facts.locale == self.name:
            return
        made = Line(self.part, "/etc/locale.gen", f"{self.name} {self.name.rpartition('.')[2]}")
        listed = [step for change in made.changes(facts) for step in change.steps]
        # Debian's systemd has made /etc/default/locale a link to /etc/locale.conf since version 253.
        path = "/etc/locale.conf" if "/etc/default/locale" in facts.links else "/etc/default/locale"
        content = f"LANG={self.name}\n".encode()
        named = steps.Write(path, content)
        reason = f"is {facts.locale or 'not set'}"
        diff = difference(path, _content(facts, path), content)
        yield Change(self.part, "locale", reason, (*listed, steps.Run("locale-gen"), named), diff)


@dataclass(frozen=True, slots=True)
class Packages:
    """Missing packages of the distribution, all in one call, since each call of apt takes long."""

    part: str
    names: tuple[str, ...]
    wished: tuple[str, ...] = ()
    """Packages that nothing else needs: if one of them does not exist, the others are still installed."""

    @property
    def question(self) -> Question:
        return Question(packages=self.names, stamps=(NO_SUCH_PACKAGES,) if self.wished else ())

    def changes(self, facts: Facts) -> Iterator[Change]:
        unknown = set(self.wished) & set(facts.stamps.get(NO_SUCH_PACKAGES, "").split())
        absent = [name for name in self.names if name not in facts.packages]
        missing = [name for name in absent if name not in unknown]
        if missing:
            what = f"package{'s' if len(missing) > 1 else ''} {', '.join(missing)}"
            yield Change(self.part, what, "missing", (self._install(*missing),))
        for name in absent:
            if name in unknown:
                again = (self._install(name),)
                reason = "did not exist at the last attempt; trying again"
                yield Change(self.part, f"package {name}", reason, again, unmet=f"{name}: no such package")
        if missing:
            return
        if facts.packages_broken:
            yield Change(
                self.part, "dpkg", "was interrupted, and would refuse the next package", (steps.InstallPackages(()),)
            )

    def _install(self, *names: str) -> Step:
        return steps.InstallPackages(names, tuple(name for name in names if name in self.wished))


@dataclass(frozen=True, slots=True)
class Sysctl:
    """A setting of the running kernel. One that the kernel does not have is ignored."""

    part: str
    name: str
    value: str

    @property
    def question(self) -> Question:
        return Question(sysctls=(self.name,))

    def changes(self, facts: Facts) -> Iterator[Change]:
        found = facts.sysctls.get(self.name)
        if found is not None and found != self.value:
            yield Change(self.part, self.name, f"is {found}, not {self.value}", (steps.SetSysctl(self.name, self.value),))


@dataclass(frozen=True, slots=True)
class User:
    """A system user, as described by a file of sysusers.d(5), which must exist."""

    part: str
    name: str
    described_in: str

    @property
    def question(self) -> Question:
        return Question(files=("/etc/passwd",))

    def changes(self, facts: Facts) -> Iterator[Change]:
        lines = _content(facts, "/etc/passwd").decode(errors="replace").splitlines()
        if not any(line.startswith(f"{self.name}:") for line in lines):
            made = steps.Run("systemd-sysusers", self.described_in)
            yield Change(self.part, f"user {self.name}", "missing", (made,))


@dataclass(frozen=True, slots=True)
class Members:
    """The groups of a user, as described by a file of sysusers.d(5), which must exist."""

    part: str
    user: str
    groups: tuple[str, ...]
    described_in: str

    @property
    def question(self) -> Question:
        return Question(groups=(self.user,))

    def changes(self, facts: Facts) -> Iterator[Change]:
        missing = [group for group in self.groups if group not in facts.groups.get(self.user, self.groups)]
        if missing:
            meaning = "logs, events and move no longer need sudo there"
            put = steps.Run("systemd-sysusers", self.described_in)
            yield Change(self.part, f"user {self.user}", f"is not in {' and '.join(missing)}", (put,), meaning=meaning)


@dataclass(frozen=True, slots=True)
class Software:
    """The agent's virtual environment: built in a directory named by its digest, then activated by a link."""

    part: str
    path: str
    link: str
    program: str
    wheels: tuple[Blob, ...]

    @property
    def question(self) -> Question:
        # The path with the digest cannot be asked for yet, since the wheels depend on the node's answer.
        blobs = tuple(wheel.digest for wheel in self.wheels)
        program = f"{self.link}/bin/{self.program}"
        return Question(secrets=(program,), links=(self.link,), stamps=(ENVIRONMENTS,), blobs=blobs)

    @property
    def mark(self) -> str:
        return self.path

    def changes(self, facts: Facts) -> Iterator[Change]:
        found = facts.links.get(self.link)
        whole = f"{self.link}/bin/{self.program}" in facts.files
        if found == self.path and whole:
            return
        before = facts.software or (facts.agent.version if facts.agent else "")
        reason = "missing" if found is None else "is incomplete" if found == self.path else self._difference(before)
        older = wheels.is_older(self.version, before)
        if older:
            reason = f"{self._difference(before)}: OLDER"
        places = sorted({*_places(facts, self.link), self.path})
        listed = steps.Stamp(ENVIRONMENTS, "\n".join(places))
        made = steps.MakeEnvironment(self.path, self.wheels, self.program)
        yield Change(self.part, "software", reason, (listed, made, steps.MakeLink(self.link, self.path)), downgrade=older)

    @property
    def version(self) -> str:
        """The version of picluster's own wheel, which comes first; empty without wheels."""
        own = wheels.WheelName.read(self.wheels[0].name) if self.wheels else None
        return own.version if own else ""

    def _difference(self, before: str) -> str:
        """`0.1.0 → 0.2.0`. The digest after a plus sign is omitted."""
        old, new = (version.partition("+")[0] for version in (before, self.version))
        if not old or not new:
            return "is another version"
        return f"{old} → {new}" if old != new else f"is another build of {new}"


@dataclass(frozen=True, slots=True)
class OldSoftware:
    """Environments that the link no longer leads to. They are removed after the restart, since the agent runs in one until
    then."""

    part: str
    link: str

    @property
    def question(self) -> Question:
        return Question(links=(self.link,), stamps=(ENVIRONMENTS,))

    def changes(self, facts: Facts) -> Iterator[Change]:
        current = facts.links.get(self.link, "")
        old = [place for place in _places(facts, self.link) if place != current]
        if old:
            removed = (steps.Remove(place) for place in old)
            yield Change(self.part, "old software", "is no longer needed", (*removed, steps.Stamp(ENVIRONMENTS, current)))


def span(seconds: float) -> str:
    """A duration for messages: `3 years`."""
    long = abs(seconds)
    for unit, name in SPANS:
        if long >= 2 * unit:
            return f"{long / unit:.0f} {name}"
    return f"{long:.0f} seconds"


def _places(facts: Facts, link: str) -> list[str]:
    """The paths of all environments that may exist: the listed ones and the active one, if their names are picluster's."""
    places = {*facts.stamps.get(ENVIRONMENTS, "").splitlines(), facts.links.get(link, "")}
    return sorted(place for place in places if place.startswith(f"{link}-"))


def _content(facts: Facts, path: str) -> bytes:
    file = facts.files.get(path)
    return (file.content or b"") if file else b""
