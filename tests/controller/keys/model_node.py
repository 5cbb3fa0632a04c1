"""A node in memory that carries out the steps of a plan, and fails where a real one would.

Its systemd reads the real unit files. A unit starts only if its programs, users and files exist, and keeps what it has read
until it is restarted or reloaded. Volumes, packet rules and what the daemons do are left out.
"""

import hashlib
import re
from dataclasses import replace
from fnmatch import fnmatch
from functools import lru_cache

from picluster.agent.install.agent import INVENTORY
from picluster.core.model.containers import service_of_unit
from picluster.core.model.services import RunMode
from picluster.core.node_stores import OWNER
from picluster.inventory.stored import load_installed
from picluster.provision.facts import AgentFact, DiskFact, FileFact, UnitFact
from picluster.provision.node_context import COMMAND_LINE
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.steps.apt import InstallPackages
from picluster.provision.remote.steps.disks import FormatDisk
from picluster.provision.remote.steps.environment import MakeEnvironment
from picluster.provision.remote.steps.files import MakeDirectory, MakeLink, Remove, Restore, Write
from picluster.provision.remote.steps.images import LoadImage, RemoveImages
from picluster.provision.remote.steps.stores import DeleteStores
from picluster.provision.remote.steps.system import Run, SetHostName, WriteStamp
from picluster.provision.remote.steps.units import ChangeUnit, RefreshUnit
from picluster.services.containers.install import image_link_path, image_marker_path
from tests.provision.example_nodes import NOW_S, a_file, apply_steps

UNITS = "/etc/systemd/system"
AGENT = "picluster.service"
EXECUTOR = "picluster-executor.service"
REPLICATOR = "picluster-volumes.service"
AGENT_FILES = ("/etc/picluster/agent.toml", INVENTORY, "/etc/picluster/cluster.key")
LISTS = ("/etc/passwd", "/etc/locale.gen")
STOCK_UNIT = "[Service]\nExecReload=/bin/true\n[Install]\nWantedBy=multi-user.target\n"
SERVER_PACKAGES = ("dnsmasq", "dhcp", "haproxy", "wiki", "forum", "systemd-timesyncd")
"""Each brings a unit of its name, which Debian enables and starts."""
PACKAGE_FILES = {"haproxy": "/etc/haproxy/haproxy.cfg", "wiki": "/etc/wiki/wiki.conf"}
BASE_PROGRAMS = {"date", "install", "nmcli", "sh", "sshd", "systemctl", "systemd-sysusers", "udevadm", "rm", "true"}
PACKAGE_BY_PROGRAM = {"locale-gen": "locales", "nft": "nftables"}
"""Any other program is in the package of its name."""
PACKAGES_BY_UNIT = {
    r"container-.*": ("podman", "crun"),
    r"picluster-firewall\.service": ("nftables",),
    r"picluster-certificates\.service": ("lego",),
}
"""What the programs of these units call."""
FILES_BY_UNIT = {
    AGENT: AGENT_FILES[1:],
    REPLICATOR: (INVENTORY,),
    "picluster-certificates.service": ("/etc/picluster-certificates/",),
    "dnsmasq.service": ("/etc/dnsmasq.d/",),
    "haproxy.service": ("/etc/haproxy/",),
    "dhcp.service": ("/etc/dhcp-service/",),
    "wiki.service": ("/etc/wiki/",),
    "forum.service": ("/etc/wiki/",),
    "ssh.service": ("/etc/ssh/",),
}
"""What a unit reads at a start or reload. It reads the files that its settings name only at a start. The companion, the
notifier and the executor notice a new inventory by themselves."""
INSTALLED_PATH = re.compile(
    r"/(?:etc/picluster|usr/local/\w+/picluster|var/lib/picluster/(?:mounts|seeds|timers)/)[\w./@-]*"
)
READING_SETTINGS = ("ExecStart", "StandardInputText", "Environment", "LoadCredential")
OPTIONAL_PATH = re.compile(r"/seeds/|picluster-hooks")
LIVE_SETTINGS = re.compile(r"ExecCondition|ExecStop.*|ExecReload|Timeout.*|Description|WantedBy")
"""systemd applies these to a running unit when it reads its files."""

parse_inventory = lru_cache(64)(load_installed)


@lru_cache(1_024)
def parse_settings(content):
    return tuple(re.findall(r"^(\w+)=(.*)$", content.decode(), re.MULTILINE))


class ModelNode:
    def __init__(self, name, facts):
        self.name = name
        self.base = replace(facts, clock_s=NOW_S, memory_bytes=4 << 30, free_bytes=100 << 30)
        """Has what no attribute below has."""
        self.files = dict(facts.files)
        self.links = dict(facts.links)
        self.stamps = {}
        self.packages = {"nftables": "1"} if "raspberrypi-sys-mods" in facts.packages else {}
        self.packages |= facts.packages
        self.originals = {}
        self.groups = {group: frozenset() for group in ("root", "pi", "anna", "video", "systemd-journal")}
        self.groups |= {"gpio": frozenset()} if "raspberrypi-sys-mods" in facts.packages else {}
        self.formatted = set()
        self.stock_units = {*facts.units, "systemd-journald.service"}
        self.enabled = set(self.stock_units)
        self.running = {unit: {} for unit in self.stock_units}
        """What each running unit has read."""
        self.held = set()
        """The units that the executor has started."""
        self.unread = set()
        """The units whose files have changed since systemd read them."""
        for zone in ("Europe/Berlin", "Asia/Tokyo"):
            self.files[f"/usr/share/zoneinfo/{zone}"] = a_file("TZif2")
        self._add_user("anna", "/home/anna")

    def copy(self):
        other = object.__new__(ModelNode)
        vars(other).update(
            {name: value.copy() if isinstance(value, dict | set) else value for name, value in vars(self).items()}
        )
        return other

    # ── facts ───────────────────────────────────────────────────────────────────────────────────────────────────────────

    def answer(self, question):
        """Tells only what was asked."""

        def select(values, names):
            return {name: values[name] for name in names if name in values}

        digests = select(self.files, (*question.secrets, *question.folders))
        active = (unit for unit in question.active_units if unit in self.running)
        return replace(
            self.base,
            files={path: replace(file, content=None) for path, file in digests.items()} | select(self.files, question.files),
            links=select(self.links, question.links),
            stamps=select(self.stamps, question.stamps),
            packages=select(self.packages, question.packages),
            sysctls=select(self.base.sysctls, question.sysctls),
            units={unit: self._describe_unit(unit) for unit in (*question.units, *active)},
            groups={user: tuple(name for name in self.groups if user in self.groups[name]) for user in question.groups},
            devices=frozenset(question.devices),
            disks=tuple(DiskFact(serial, "SSD", ready=serial in self.formatted) for serial in question.disks),
            agent=self._describe_agent(),
        )

    def _describe_unit(self, unit):
        if not self._has_unit(unit):
            return UnitFact("not-found", "", "active" if unit in self.running else "inactive")
        state = "enabled" if unit in self.enabled else "disabled" if self._list_values(unit, "WantedBy") else "static"
        return UnitFact("loaded", state, "active" if unit in self.running else "inactive")

    def _describe_agent(self):
        if (inventory := self.agent_inventory) is None:
            return None
        digest = hashlib.sha256("".join(self.running[AGENT][path].digest for path in AGENT_FILES).encode()).hexdigest()
        return AgentFact("1", self.name, inventory.cluster, inventory.configuration.epoch, digest)

    @property
    def agent_inventory(self):
        return parse_inventory(self.running[AGENT][INVENTORY].content.decode()) if AGENT in self.running else None

    def describe_state(self):
        """All that is compared with a fresh card, by a name that begins with its kind.

        A unit that runs once may be enabled or not: its start condition decides.
        """
        words = (self._read(COMMAND_LINE) if COMMAND_LINE in self.files else "").split()
        lines = (f"{path} {line}" for path in LISTS for line in self._read(path).splitlines())
        return {
            **{f"file {path}": file for path, file in self.files.items() if path not in (COMMAND_LINE, *LISTS)},
            **{f"line {line}": True for line in lines},
            **{f"kernel {word.partition('=')[0]}": word for word in words},
            **{f"link {path}": target for path, target in self.links.items()},
            **{f"package {name}": True for name in self.packages},
            **{f"member {name} {user}": True for name, members in self.groups.items() for user in members},
            **{f"enabled {unit}": True for unit in self.enabled if not self._runs_once(unit)},
            **{f"running {unit}": True for unit in self.running},
            **{f"sysctl {name}": value for name, value in self.base.sysctls.items()},
            "host name": self.base.host_name,
        }

    def list_outdated_units(self):
        """Names each running unit that would read something else if it started now, with what that is."""
        for unit, was_read in self.running.items():
            present = self._read_settings(unit) | self._read_files(unit) if was_read else {}
            if differing := [name for name in {*present, *was_read} if present.get(name) != was_read.get(name)]:
                yield f"{self.name}: {unit} has not read {', '.join(sorted(differing))}"

    # ── steps ───────────────────────────────────────────────────────────────────────────────────────────────────────────

    def apply(self, changes):
        for change in changes:
            for step in change.steps:
                try:
                    self.do(step)
                except Failure as failure:
                    raise AssertionError(f"{self.name} failed: {change.what}: {failure}") from None
        self.unread.clear()

    def do(self, step):
        match step:
            case Write(path, content, mode, owner):
                self._put(path, FileFact(hashlib.sha256(content).hexdigest(), mode, owner, content))
                if "locale" in path or "cloud" in path:
                    self._do_to_base(step)
            case MakeDirectory(path, mode, owner):
                self._put(path, FileFact("", mode, owner))
            case Remove(path):
                self._put(path, None)
            case Restore(path):
                self._put(path, self.originals.get(path, self.files.get(path)))
            case MakeLink(path, target):
                self.links[path] = target
                self._do_to_base(step)
            case MakeEnvironment():
                self.files |= {f"/opt/picluster/bin/{name}": a_file("#!", 0o755) for name in ("picluster", "python3")}
            case WriteStamp():
                self.stamps[step.name] = step.value
            case _:
                self._do_by_program(step)

    def _do_by_program(self, step):
        match step:
            case InstallPackages(names):
                self._install(names)
            case ChangeUnit(unit, enabled, state):
                self._change_unit(unit, enabled, state)
            case RefreshUnit(unit, state):
                self._require_unit(unit)
                self._change_unit(unit, None, state if unit in self.running else "")
            case LoadImage():
                self._require_program("podman")
                self.link_image(step.service, step.number)
            case RemoveImages(service):
                self.link_image(service, None)
            case DeleteStores(patterns):
                stores = [OWNER.sub("*", pattern) + end for pattern in patterns for end in ("", "/*")]
                for known in (self.files, self.links):
                    for path in [path for path in known if any(fnmatch(path, store) for store in stores)]:
                        del known[path]
            case FormatDisk(serial):
                self._require_program("btrfs-progs")
                self.formatted.add(serial)
            case Run():
                self._run(*step.words)
            case SetHostName(name):
                self.base = replace(self.base, host_name=name)
                self.files |= {"/etc/hostname": a_file(f"{name}\n"), "/etc/hosts": a_file(f"127.0.1.1 {name}\n")}
            case _:
                self._do_to_base(step)

    def _do_to_base(self, step):
        self.base = apply_steps(self.base, [step])

    def _put(self, path, file):
        if file:
            user, group = file.owner.split(":")
            self._require_account(user, group)
        self.originals.setdefault(path, self.files.get(path))
        if path.startswith(UNITS) and (path in self.files or ".d/" in path):
            self.unread.add(path.split("/")[4].removesuffix(".d"))
        self.files.pop(path, None)
        self.files |= {path: file} if file else {}

    def link_image(self, service, number):
        """An image's manifest is its number."""
        self.links.pop(image_link_path(service), None)
        self.files.pop(image_marker_path(service), None)
        if number:
            self.links[image_link_path(service)] = f"/store/{number}"
            self.files[image_marker_path(service)] = a_file(number)

    def _install(self, names):
        self.packages |= dict.fromkeys(names, "1")
        for name in names:
            if name in PACKAGE_FILES:
                self.files.setdefault(PACKAGE_FILES[name], a_file("as Debian has it"))
            if name in SERVER_PACKAGES:
                self.stock_units.add(unit := f"{name}.service")
                self.enabled.add(unit)
                if not self._runs_once(unit):
                    self._start(unit)

    def _run(self, program, *arguments):
        self._require_program(program)
        if program.endswith("/picluster-firewall"):
            self._require_program("nft")
        elif program == "systemd-sysusers":
            for kind, name, third, *_ in map(str.split, re.findall(r"^[um] .*", self._read(arguments[0]), re.MULTILINE)):
                if kind == "u":
                    self._add_user(name, "/")
                else:
                    self.groups[third] |= {name}
        elif program == "systemctl" and arguments[0] in ("start", "restart"):
            if arguments[-1] in self.unread:
                raise Failure(f"systemd has not read the new files of {arguments[-1]}")
            self._change_unit(arguments[-1], None, f"{arguments[0]}ed")

    def _add_user(self, name, home):
        self.groups.setdefault(name, frozenset())
        lines = {*self._read("/etc/passwd").splitlines(), f"{name}:x:900:900::{home}:/bin/sh"}
        self.files["/etc/passwd"] = a_file("".join(f"{line}\n" for line in sorted(lines)))

    def _read(self, path):
        if path not in self.files:
            raise Failure(f"{path} does not exist")
        return self.files[path].content.decode()

    def _require_account(self, user, group):
        if f"\n{user}:" not in f"\n{self._read('/etc/passwd')}" or group not in self.groups:
            raise Failure(f"there is no {user}:{group}")

    def _require_program(self, program):
        name = program.rpartition("/")[2]
        is_packaged = name in BASE_PROGRAMS or PACKAGE_BY_PROGRAM.get(name, name) in self.packages
        if not (program in self.files if "picluster" in program else is_packaged):
            raise Failure(f"{program} is not installed")

    # ── systemd ─────────────────────────────────────────────────────────────────────────────────────────────────────────

    def _has_unit(self, unit):
        return unit in self.stock_units or f"{UNITS}/{unit}" in self.files

    def _require_unit(self, unit):
        if not self._has_unit(unit):
            raise Failure(f"Unit {unit} not found")

    def _list_settings(self, unit):
        own = self.files.get(f"{UNITS}/{unit}")
        drop_ins = sorted(path for path in self.files if path.startswith(f"{UNITS}/{unit}.d/"))
        contents = (own.content if own else STOCK_UNIT.encode(), *(self.files[path].content for path in drop_ins))
        return [setting for content in contents for setting in parse_settings(content)]

    def _list_values(self, unit, key):
        return [word for name, value in self._list_settings(unit) if name == key for word in value.split()]

    def _runs_once(self, unit):
        return "admit" in self._list_values(unit, "ExecCondition")

    def _change_unit(self, unit, enabled, state):
        self.unread.clear()
        if enabled:
            self._require_unit(unit)
            self.enabled |= {unit} if self._list_values(unit, "WantedBy") else set()
        elif enabled is False and self._has_unit(unit):
            self.enabled.discard(unit)
        can_reload = unit == REPLICATOR or self._list_values(unit, "ExecReload")
        if state == "reloaded" and unit in self.running and can_reload:
            kept = {name: value for name, value in self.running[unit].items() if not self._is_reloaded(unit, name)}
            self.running[unit] = kept | self._read_files(unit) if kept else {}
        elif state == "restarted" or (state == "reloaded" and unit in self.running):
            self.restart(unit)
        elif state == "started":
            self._start(unit)
        elif state == "stopped":
            self._stop(unit)

    def restart(self, unit):
        parts = [other for other in self.running if unit in self._list_bonds(other)]
        self.running.pop(unit, None)
        self._start(unit)
        for part in parts:
            self.restart(part)

    def _list_bonds(self, unit):
        return [value for name, value in self.running[unit].get("its settings", ()) if name in ("PartOf", "BindsTo")]

    def _stop(self, unit):
        for other in [other for other in self.running if unit in self._list_bonds(other)]:
            self._stop(other)
        self.running.pop(unit, None)

    def _start(self, unit):
        self._require_unit(unit)
        if unit in self.running:
            return
        self._check_start(unit)
        if self._list_values(unit, "Type") != ["oneshot"] or self._list_values(unit, "RemainAfterExit"):
            self.running[unit] = self._read_settings(unit) | self._read_files(unit)
        if unit.endswith((".timer", ".path")):
            self._require_unit(f"{unit.rpartition('.')[0]}.service")
        if self._list_values(unit, "OnActiveSec"):
            self._check_start(unit.replace(".timer", ".service"))
        wanting = (other for other in self.enabled if "drain" in other and unit in self._list_values(other, "WantedBy"))
        for other in filter(self._has_unit, (*self._list_values(unit, "Wants"), *wanting)):
            self._start(other)

    def _check_start(self, unit):
        for name, value in self._list_settings(unit):
            if name in ("ExecCondition", "ExecStartPre", "ExecStart") and not value.startswith("-") and value:
                self._require_program(value.split()[0].strip('+"'))
            if name.startswith(READING_SETTINGS):
                for path in INSTALLED_PATH.findall(value):
                    if not self._find_files(path) and not OPTIONAL_PATH.search(path):
                        raise Failure(f"{unit} needs {path}, which does not exist")
        for user in self._list_values(unit, "User"):
            self._require_account(user, user)
        for group in (*self._list_values(unit, "Group"), *self._list_values(unit, "SupplementaryGroups")):
            self._require_account("root", group)
        for package in (
            name for pattern, names in PACKAGES_BY_UNIT.items() if re.fullmatch(pattern, unit) for name in names
        ):
            self._require_program(package)
        if service := service_of_unit(unit):
            number = self.links.get(image_link_path(service), "none").rpartition("/")[2]
            if number not in " ".join(self._list_values(unit, "StandardInputText")):
                raise Failure(f"{unit} does not have its image")

    def _find_files(self, path):
        if path in self.files:
            return {path: self.files[path]}
        return {other: file for other, file in self.files.items() if other.startswith(f"{path.rstrip('/')}/")}

    def _read_settings(self, unit):
        settings = tuple((name, value) for name, value in self._list_settings(unit) if not LIVE_SETTINGS.fullmatch(name))
        text = " ".join(value for name, value in settings if name.startswith(READING_SETTINGS))
        paths = [path for path in INSTALLED_PATH.findall(text) if "hooks" not in path]
        paths += ["/etc/picluster/volumes.pem"] * (unit == REPLICATOR)
        files = {name: file for path in paths for name, file in self._find_files(path).items()}
        zone = self.base.time_zone if re.search(r"--tz=local|/etc/localtime", text) else None
        return {"its settings": settings, "the time zone": zone, **files}

    def _read_files(self, unit):
        return {name: file for path in FILES_BY_UNIT.get(unit, ()) for name, file in self._find_files(path).items()}

    @staticmethod
    def _is_reloaded(unit, path):
        return path.startswith(FILES_BY_UNIT.get(unit, ()))

    def run_executor(self):
        """Starts and stops the services that run once. Each is on the first of its candidates that has its data."""
        inventory = self.agent_inventory
        wanted = set()
        for service in inventory.services if EXECUTOR in self.running else ():
            able = [node.name for node in inventory.candidates(service) if not service.describe_missing_data(node.name)]
            if service.run is RunMode.ONCE and not service.is_held and able[:1] == [self.name]:
                wanted.add(service.unit)
        for unit in filter(self._runs_once, self.held - wanted):
            self._stop(unit)
        self.held = wanted
        for unit in sorted(wanted):
            try:
                self._start(unit)
            except Failure as failure:
                raise AssertionError(f"{self.name} cannot start {unit}: {failure}") from None
