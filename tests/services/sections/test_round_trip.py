"""The reader of a service's section returns the value that the writer was given."""

import tomllib
from dataclasses import fields, replace
from random import Random

import pytest

from picluster.core.model.containers import (
    Container,
    Device,
    Host,
    Limits,
    Links,
    Namespaces,
    Network,
    NetworkMode,
    PodmanOption,
    Port,
    PortRange,
    Seed,
    Tmpfs,
    Ulimit,
    UnmanagedMount,
)
from picluster.core.model.services import Check, CheckKind, RunMode
from picluster.inventory.keys import collect_inventory_keys
from picluster.inventory.service_spec import MountSpec, ServiceSpec
from picluster.inventory.value_reader import Findings, Table
from picluster.services.sections.reader import read_spec
from picluster.services.sections.writer import write_spec

TEXTS = ("a", "1000:1000", 'é "b" \\ $c', "--init", "a=b")
WORDS = [*TEXTS, "", "two\nlines"]
PAIRS = [("A", ""), ("b.c", 'x=y, "z"'), ("D", "é"), ("E", "--init")]
FILES = [("/etc/a b.conf", "a.conf"), ("/b", "b")]


def same_choices(names, choices):
    return dict.fromkeys(names.split(), choices)


CHOICES = {
    Limits: {
        **same_choices("memory_mb cpu_shares processes", (1, 1_536)),
        "memory_and_swap_mb": (-1, 2_048),
        "cpus": (0.00001, 1.5, 10.0),
        "cpu_set": ("0-1,3",),
    },
    Namespaces: {**same_choices("ipc uts pid user", ("host", "container:db")), "uid_maps": ["0:1000:1", "1:2000:9"]},
    Network: {
        **same_choices("dns_servers dns_search dns_options podman_networks", ["192.0.2.1", "fd00::1", "lan"]),
        **same_choices("address mac_address hostname", TEXTS),
        "mode": tuple(NetworkMode),
        "owner": ("vpn",),
        "links": (Links((("proxy", "db"), ('a "b"', "ü")), (("mqtt", 0),)), Links((), (), "192.0.2.1", (8123,))),
        **same_choices("hosts implied_hosts", [Host("db", "10.88.144.1"), Host("six", "fd00::1")]),
        **same_choices("is_internal is_address_implied", (True,)),
        "unmanaged_ports": [PortRange(0, 80), PortRange(0, 80, 2, at="127.0.0.1"), PortRange(60, 70, 9, "udp", "::1")],
    },
    Container: {
        **same_choices("command entrypoint ready health", WORDS),
        **same_choices("environment labels annotations sysctls", PAIRS),
        **same_choices("environment_files unset_variables groups shares", [*TEXTS]),
        **same_choices("added_capabilities dropped_capabilities security_options", [*TEXTS]),
        **same_choices("image user working_directory time_zone stop_signal image_volume_mode", TEXTS),
        **same_choices("has_init has_terminal keeps_input_open is_read_only is_privileged oneshot", (True,)),
        "tmpfs": [Tmpfs("/a"), Tmpfs("/b", ("size=1m", "exec"))],
        "unmanaged_mounts": [
            UnmanagedMount("", "/a"),
            UnmanagedMount("/mnt", "/b", ("ro", "rslave")),
            UnmanagedMount('/a:b,"c', "/c", ("ro=true",), "bind"),
            UnmanagedMount("", "/d", kind="tmpfs"),
        ],
        "shared_memory_mb": (0, 64),
        "devices": [Device("/dev/a"), Device("/dev/b", permissions="r"), Device("/dev/c", "/dev/d", "rw")],
        "ulimits": [Ulimit("memlock", -1, -1), Ulimit("nofile", 1, 2)],
        "oom_score_adjustment": (0, -500),
        "podman_health": [PodmanOption("--health-cmd", "curl -f localhost")],
        "secret_options": ["${PICLUSTER_WORD_0}", "${PICLUSTER_WORD_1}"],
        "unknown_options": [PodmanOption("--no-hosts"), PodmanOption("--umask", "077"), PodmanOption("--memory", "much")],
        "network": Network(),
        "namespaces": Namespaces(),
        "limits": Limits(),
    },
    ServiceSpec: {
        **same_choices("name address dump app restart local_domain dhcp_range", TEXTS),
        **same_choices("packages devices after", ["one", "two"]),
        **same_choices("files node_files secrets", FILES),
        **same_choices("memory_mb watch_s priority", (0, 90)),
        **same_choices("start_s stop_s", (1, 300)),
        **same_choices("has_ports_at_address essential is_rehearsed is_held", (True, False)),
        "unit": ("app.service",),
        "run": tuple(RunMode),
        "container": Container("app:1"),
        "ports": [Port(80, 80), Port(5353, 53, "udp")],
        "door_ports": [80, 3_000],
        "mounts": [
            MountSpec("home", ""),
            MountSpec("home", "a/b", "/b", read_only=True),
            MountSpec("", "/c", read_only=True),
        ],
        "seeds": [Seed("home", "a/b", "app/b"), Seed("home", "c", "app/c", read_only=True)],
        "check": (
            Check(CheckKind.TCP, ("80",)),
            Check(CheckKind.HTTP, ("http://localhost/",), 7, 8, 9),
            Check(CheckKind.DNS, ("router.lan",)),
            Check(CheckKind.COMMAND, TEXTS),
        ),
    },
}
"""A field gets one item of a tuple, some items of a list, or a variation of any other value."""
DERIVED = {
    ServiceSpec: {"layer"},
    Container: {"mounts", "layer", "door_ports", "door", "like_docker", "implied_devices", "spelling", "private_settings"},
}


def vary(value, random):
    changes = {}
    for name, choices in CHOICES[type(value)].items():
        if random.random() < 0.3:
            continue
        if isinstance(choices, list):
            changes[name] = tuple(random.sample(choices, random.randint(0, len(choices))))
        else:
            changes[name] = random.choice(choices) if isinstance(choices, tuple) else vary(choices, random)
    return replace(value, **changes)


def draw_spec(random):
    """Fields that depend on each other are made to agree."""
    spec = vary(ServiceSpec("app", "app.service"), random)
    if spec.container is None:
        return replace(spec, has_ports_at_address=False, door_ports=(), seeds=())
    network = spec.container.network
    network = replace(network, owner="vpn" if network.mode is NetworkMode.CONTAINER else "")
    check = Check(CheckKind.COMMAND, (), 30) if spec.container.health else spec.check
    return replace(spec, unit="", container=replace(spec.container, network=network), check=check)


@pytest.mark.slow
@pytest.mark.parametrize("is_typed", [False, True])
def test_any_service_is_read_as_it_was_written(is_typed):
    written_keys = set()
    for seed in range(300):
        spec = draw_spec(Random(seed))
        text = write_spec(spec, is_typed=is_typed)
        keys = tomllib.loads(text)["services"][spec.name]
        findings = Findings("home.toml", text, collect_inventory_keys())
        assert read_spec(Table(findings, keys, pattern="services.*"), ServiceSpec(spec.name)) == spec, seed
        assert findings.mistakes == [], seed
        written_keys.update(keys)
    assert written_keys == set(collect_inventory_keys()["services.*"]) - {"open_port", "options" if is_typed else ""}


def test_every_field_is_varied():
    for kind, choices in CHOICES.items():
        assert {field.name for field in fields(kind)} - DERIVED.get(kind, set()) == set(choices)
