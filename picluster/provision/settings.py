"""Settings that are not a single file: names, clock, packages, kernel, user, software.

Where the node has a running state, it is compared: the kernel's host name, its settings, its clock.
"""

from __future__ import annotations

from collections.abc import Iterator

from picluster.core.frozen import frozen_dataclass
from picluster.errors import ProvisionError
from picluster.provision.facts import Facts, FactsQuery
from picluster.provision.plan import Change
from picluster.provision.remote.steps.apt import InstallPackages
from picluster.provision.remote.steps.environment import MakeEnvironment
from picluster.provision.remote.steps.files import MakeLink, Remove, Write
from picluster.provision.remote.steps.system import Run, SetHostName, SetSysctl, WriteStamp
from picluster.provision.resources import LineInFile, build_unified_diff
from picluster.provision.software import wheels
from picluster.provision.steps import Blob, Step

MAX_CLOCK_ERROR_S = 60.0
"""A larger error is corrected at once, since certificates and package lists would be refused. A smaller one is left to the
node's own synchronisation, which does not jump."""
DURATION_UNITS = ((365 * 86_400, "years"), (86_400, "days"), (3_600, "hours"), (60, "minutes"))
ENVIRONMENTS = "environments"
"""The stamp that lists all environments that were begun and not removed yet, one path per line."""
NO_SUCH_PACKAGES = "no-such-packages"
"""The stamp with the names of packages that apt did not know (`picluster.provision.remote.steps.apt`)."""
SAME_ZONES = {"Etc/UTC": "UTC", "": "UTC"}
"""A node without /etc/localtime uses UTC (man 5 localtime)."""
RENAMED_ZONES = {
    "Africa/Asmera": "Africa/Asmara",
    "America/Buenos_Aires": "America/Argentina/Buenos_Aires",
    "America/Godthab": "America/Nuuk",
    "America/Indianapolis": "America/Indiana/Indianapolis",
    "Asia/Calcutta": "Asia/Kolkata",
    "Asia/Katmandu": "Asia/Kathmandu",
    "Asia/Rangoon": "Asia/Yangon",
    "Asia/Saigon": "Asia/Ho_Chi_Minh",
    "Atlantic/Faeroe": "Atlantic/Faroe",
    "Europe/Kiev": "Europe/Kyiv",
    "US/Central": "America/Chicago",
    "US/Eastern": "America/New_York",
    "US/Mountain": "America/Denver",
    "US/Pacific": "America/Los_Angeles",
}
"""Old names that are still common. Debian 13 has them only in the package tzdata-legacy."""


@frozen_dataclass
class Clock:
    """Sets the clock. Before the Pi 5, no Pi has a clock that runs without power."""

    part: str
    now_s: float
    """The controller's time, in seconds since 1970."""

    @property
    def question(self) -> FactsQuery:
        """An empty query, since a node always reports its clock."""
        return FactsQuery()

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        """Yield a change that sets the node's clock to the controller's, if it is not synchronised and is off by more than a
        minute."""
        error_s = facts.clock_s - self.now_s
        if abs(error_s) > MAX_CLOCK_ERROR_S and not facts.synchronised:
            set_clock = Run("date", "-u", "-s", f"@{self.now_s:.0f}")
            yield Change(
                self.part, "clock", f"is {describe_time_span(error_s)} {'ahead' if error_s > 0 else 'behind'}", (set_clock,)
            )


@frozen_dataclass
class HostName:
    """The node's host name, in the kernel, /etc/hostname and /etc/hosts."""

    part: str
    name: str

    @property
    def question(self) -> FactsQuery:
        return FactsQuery(files=("/etc/hostname", "/etc/hosts"))

    @property
    def mark(self) -> str:
        """The fingerprint that triggers restarts when it changes, which is the host name."""
        return self.name

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        """Yield a change that sets the host name, unless the kernel, /etc/hostname and /etc/hosts all have it."""
        reason = self._describe_mismatch(facts)
        if reason:
            diff = build_unified_diff("/etc/hostname", _file_content_of(facts, "/etc/hostname"), f"{self.name}\n".encode())
            old_name = facts.host_name
            meaning = f"the node's name replaces the host name {old_name}, so {old_name}.local stops resolving"
            step = SetHostName(self.name)
            yield Change(self.part, "host name", reason, (step,), diff, meaning="" if old_name == self.name else meaning)

    def _describe_mismatch(self, facts: Facts) -> str:
        """Return why the host name has to be set, or an empty string if it is right everywhere."""
        if facts.host_name != self.name:
            return f"is {facts.host_name}"
        if _file_content_of(facts, "/etc/hostname").decode(errors="replace").strip() != self.name:
            return "changes at the next boot"
        lines = _file_content_of(facts, "/etc/hosts").decode(errors="replace").splitlines()
        entries = [line.partition("#")[0].split() for line in lines]
        is_listed = any(fields[1:2] and fields[0] == "127.0.1.1" and self.name in fields[1:] for fields in entries)
        return "" if is_listed else "is not in /etc/hosts, so every sudo does a DNS lookup"


@frozen_dataclass
class TimeZone:
    part: str
    zone: str

    @property
    def mark(self) -> str:
        return self.zone

    @property
    def zone_file(self) -> str:
        return f"/usr/share/zoneinfo/{self.zone}"

    @property
    def question(self) -> FactsQuery:
        """The query that asks the node for its time zone files, and whether it has the wanted zone."""
        return FactsQuery(
            files=("/etc/timezone",), secrets=(self.zone_file,), packages=("tzdata",), links=("/etc/localtime",)
        )

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        """Yield a change that sets the time zone if it differs. Raises ProvisionError if the node has no such zone."""
        current_zone = SAME_ZONES.get(facts.time_zone, facts.time_zone)
        if current_zone != SAME_ZONES.get(self.zone, self.zone):
            if "tzdata" in facts.packages and self.zone_file not in facts.files:
                fix = "Correct [system] time_zone in the inventory; `timedatectl list-timezones` lists the valid names"
                if present_name := RENAMED_ZONES.get(self.zone):
                    fix = f'Use its present name in [system]: time_zone = "{present_name}"'
                raise ProvisionError(f"this system has no time zone {self.zone}. {fix}")
            yield Change(self.part, "time zone", f"is {current_zone}", tuple(self._build_steps(facts)))

    def _build_steps(self, facts: Facts) -> Iterator[Step]:
        """Yield the steps that link /etc/localtime to the zone, and update /etc/timezone if the node has it."""
        # Debian up to bookworm also has the name in a file; newer releases do not.
        if "/etc/timezone" in facts.files:
            yield Write("/etc/timezone", f"{self.zone}\n".encode())
        yield MakeLink("/etc/localtime", self.zone_file)


@frozen_dataclass
class Locale:
    """The locale is generated first and set last, so a node never uses a missing one."""

    part: str
    name: str
    """The name of the locale, such as `de_DE.UTF-8`."""

    @property
    def question(self) -> FactsQuery:
        return FactsQuery(
            files=("/etc/default/locale", "/etc/locale.conf", "/etc/locale.gen"), links=("/etc/default/locale",)
        )

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        """Yield a change that generates the locale and makes it the default, if the node has another one."""
        if facts.locale == self.name:
            return
        locale_line = LineInFile(self.part, "/etc/locale.gen", f"{self.name} {self.name.rpartition('.')[2]}")
        enable_steps = [step for change in locale_line.plan_changes(facts) for step in change.steps]
        # Debian's systemd has made /etc/default/locale a link to /etc/locale.conf since version 253.
        path = "/etc/locale.conf" if "/etc/default/locale" in facts.links else "/etc/default/locale"
        content = f"LANG={self.name}\n".encode()
        set_default = Write(path, content)
        reason = f"is {facts.locale or 'not set'}"
        diff = build_unified_diff(path, _file_content_of(facts, path), content)
        yield Change(self.part, "locale", reason, (*enable_steps, Run("locale-gen"), set_default), diff)


@frozen_dataclass
class Packages:
    """Missing packages of the distribution, all in one call, since each call of apt takes long."""

    part: str
    names: tuple[str, ...]
    wished: tuple[str, ...] = ()
    """Packages that nothing else needs: if one of them does not exist, the others are still installed."""

    @property
    def question(self) -> FactsQuery:
        """The query that asks the node which of the packages are installed, and which optional ones apt did not know last
        time."""
        return FactsQuery(packages=self.names, stamps=(NO_SUCH_PACKAGES,) if self.wished else ())

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        """Yield the changes that install missing packages, or else repair an interrupted dpkg. An optional package that apt
        did not know last time gets a change of its own."""
        unknown = set(self.wished) & set(facts.stamps.get(NO_SUCH_PACKAGES, "").split())
        absent = [name for name in self.names if name not in facts.packages]
        missing = [name for name in absent if name not in unknown]
        if missing:
            label = f"package{'s' if len(missing) > 1 else ''} {', '.join(missing)}"
            yield Change(self.part, label, "missing", (self._build_install_step(*missing),))
        for name in absent:
            if name in unknown:
                retry_steps = (self._build_install_step(name),)
                reason = "did not exist at the last attempt; trying again"
                yield Change(self.part, f"package {name}", reason, retry_steps, unmet=f"{name}: no such package")
        if missing:
            return
        if facts.packages_broken:
            yield Change(self.part, "dpkg", "was interrupted and would block the next installation", (InstallPackages(()),))

    def _build_install_step(self, *names: str) -> Step:
        """Return the step that installs these packages, with the optional ones marked."""
        return InstallPackages(names, tuple(name for name in names if name in self.wished))


@frozen_dataclass
class Sysctl:
    """A setting of the running kernel. One that the kernel does not have is ignored."""

    part: str
    name: str
    value: str

    @property
    def question(self) -> FactsQuery:
        return FactsQuery(sysctls=(self.name,))

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        """Yield a change that sets the kernel setting if it exists and has another value."""
        current_value = facts.sysctls.get(self.name)
        if current_value is not None and current_value != self.value:
            yield Change(self.part, self.name, f"is {current_value}, not {self.value}", (SetSysctl(self.name, self.value),))


@frozen_dataclass
class User:
    """A system user, as described by a file of sysusers.d(5), which must exist."""

    part: str
    name: str
    described_in: str

    @property
    def question(self) -> FactsQuery:
        return FactsQuery(files=("/etc/passwd",))

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        """Yield a change that creates the user with systemd-sysusers if it is missing."""
        lines = _file_content_of(facts, "/etc/passwd").decode(errors="replace").splitlines()
        if not any(line.startswith(f"{self.name}:") for line in lines):
            create_user = Run("systemd-sysusers", self.described_in)
            yield Change(self.part, f"user {self.name}", "missing", (create_user,))


@frozen_dataclass
class GroupMembership:
    """The groups of a user, as described by a file of sysusers.d(5), which must exist."""

    part: str
    user: str
    groups: tuple[str, ...]
    described_in: str

    @property
    def question(self) -> FactsQuery:
        return FactsQuery(groups=(self.user,))

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        """Yield a change that adds the user to its missing groups with systemd-sysusers. There is none if the facts do not
        know the user."""
        missing = [group for group in self.groups if group not in facts.groups.get(self.user, self.groups)]
        if missing:
            meaning = f"user {self.user} no longer needs sudo for commands such as `picluster logs`"
            add_to_groups = Run("systemd-sysusers", self.described_in)
            yield Change(
                self.part, f"user {self.user}", f"is not in {' and '.join(missing)}", (add_to_groups,), meaning=meaning
            )


@frozen_dataclass
class Software:
    """The agent's virtual environment: built in a directory named by its digest, then activated by a link."""

    part: str
    path: str
    link: str
    program: str
    wheels: tuple[Blob, ...]

    @property
    def question(self) -> FactsQuery:
        """The query that asks the node which environment is active, whether it has the program, and which wheels are already
        there."""
        # The path with the digest cannot be asked for yet, since the wheels depend on the node's answer.
        blobs = tuple(wheel.digest for wheel in self.wheels)
        program = f"{self.link}/bin/{self.program}"
        return FactsQuery(
            secrets=(program,), links=(self.link,), stamps=(ENVIRONMENTS,), blobs=blobs, environments=(self.link,)
        )

    @property
    def mark(self) -> str:
        """The fingerprint that triggers restarts when it changes: the environment's path, which contains its digest."""
        return self.path

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        """Yield a change that builds the virtual environment and links to it, unless it is already active and complete. A
        downgrade is marked as one."""
        active_path = facts.links.get(self.link)
        is_complete = f"{self.link}/bin/{self.program}" in facts.files and self.link not in facts.damaged
        if active_path == self.path and is_complete:
            return
        installed_version = facts.software or (facts.agent.version if facts.agent else "")
        if active_path is None:
            reason = "missing"
        elif active_path == self.path:
            reason = "is damaged" if self.link in facts.damaged else "is incomplete"
        elif facts.python_change and installed_version == self.version:
            reason = f"is rebuilt because {facts.python_change}"
        else:
            reason = self._describe_version_change(installed_version)
        is_downgrade = wheels.is_older(self.version, installed_version)
        if is_downgrade:
            reason = f"{self._describe_version_change(installed_version)}: OLDER"
        environments = sorted({*_list_environments(facts, self.link), self.path})
        record_step = WriteStamp(ENVIRONMENTS, "\n".join(environments))
        build_step = MakeEnvironment(self.path, self.wheels, self.program)
        yield Change(
            self.part,
            "software",
            reason,
            (record_step, build_step, MakeLink(self.link, self.path)),
            downgrade=is_downgrade,
        )

    @property
    def version(self) -> str:
        """The version of picluster's own wheel, which comes first; empty without wheels."""
        wheel_name = wheels.WheelName.parse(self.wheels[0].name) if self.wheels else None
        return wheel_name.version if wheel_name else ""

    def _describe_version_change(self, installed_version: str) -> str:
        """Return a phrase such as `1.1.0 → 1.2.0` for the plan. The digest after a plus sign is omitted.

        `installed_version` is what the node has now. Equal numbers give `is another build of …`, and an empty version gives
        `is another version`.
        """
        old = installed_version.partition("+")[0]
        new = self.version.partition("+")[0]
        if not old or not new:
            return "is a different version"
        return f"{old} → {new}" if old != new else f"is a different build of {new}"


@frozen_dataclass
class OldSoftware:
    """Environments that the link no longer leads to. They are removed after the restart, since the agent runs in one until
    then."""

    part: str
    link: str

    @property
    def question(self) -> FactsQuery:
        """The query that asks the node which virtual environments it has, and which of them is active."""
        return FactsQuery(links=(self.link,), stamps=(ENVIRONMENTS,))

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        """Yield a change that removes all virtual environments but the active one, if there are any."""
        current = facts.links.get(self.link, "")
        old_paths = [path for path in _list_environments(facts, self.link) if path != current]
        if old_paths:
            removal_steps = (Remove(path) for path in old_paths)
            yield Change(
                self.part, "old software", "is no longer needed", (*removal_steps, WriteStamp(ENVIRONMENTS, current))
            )


def describe_time_span(seconds: float) -> str:
    """Return a duration for messages, rounded to one unit and without its sign, such as `3 years`."""
    length_s = abs(seconds)
    for unit_s, name in DURATION_UNITS:
        if length_s >= 2 * unit_s:
            return f"{length_s / unit_s:.0f} {name}"
    return f"{length_s:.0f} seconds"


def _list_environments(facts: Facts, link: str) -> list[str]:
    """Return the paths of all virtual environments that may exist: the recorded ones and the active one, if their names are
    picluster's.

    `link` is the path of the symbolic link to the active one. Only paths that begin with it and a hyphen count.
    """
    paths = {*facts.stamps.get(ENVIRONMENTS, "").splitlines(), facts.links.get(link, "")}
    return sorted(path for path in paths if path.startswith(f"{link}-"))


def _file_content_of(facts: Facts, path: str) -> bytes:
    file = facts.files.get(path)
    return (file.content or b"") if file else b""
