"""Each field of the typed container has a fate in a rehearsal, and the copy gets only those that are harmless."""

from dataclasses import fields, replace
from operator import attrgetter

import pytest

from picluster.core.model.containers import Container, Layer, Mount, Namespaces, Network, NetworkMode, Port, Volume
from picluster.core.model.services import RunMode, Service
from picluster.services.containers.option_reader import read_options
from picluster.services.containers.podman_command import format_podman_options
from picluster.services.rehearsals.copy_settings import copy_service, find_new_need, list_node_mounts, list_rehearsal_gaps
from tests.machines.apps.successors import ROWS

NESTED = {"network": Network, "namespaces": Namespaces}
FIELDS = {field.name for field in fields(Container) if field.name not in NESTED}
FIELDS |= {f"{name}.{field.name}" for name, kind in NESTED.items() for field in fields(kind)}
INSIDE = """
    command entrypoint secret_options environment unset_variables user groups working_directory stop_signal has_terminal
    keeps_input_open tmpfs image_volume_mode shared_memory_mb dropped_capabilities ready oneshot health podman_health
    like_docker layer network.hostname network.hosts network.implied_hosts network.dns_servers network.dns_search
    network.dns_options namespaces.uid_maps private_settings
"""
"""These do not touch the host, and the copy gets them."""
SAME_EVERYWHERE = """
    labels annotations is_read_only oom_score_adjustment spelling door network.owner network.mac_address
    network.is_address_implied network.is_internal network.links
"""
"""These need nothing in which hosts differ, and the copy does without them."""
NEVER_STARTS = "namespaces.pid"
"""Podman refuses the processes of the host on any node."""
READS_HOST = "image environment_files time_zone has_init shares limits ulimits namespaces.user"
"""These need something of the host, and change nothing there."""
BY_VALUE = "layer mounts unmanaged_mounts added_capabilities security_options sysctls unknown_options"


def service_with(container):
    volume = Volume("home", "/srv/home", ("pi1",))
    return Service("home", "container-home.service", RunMode.ONCE, "web", volumes=(volume,), container=container)


def test_each_field_has_a_row_in_the_table_of_takeovers_or_does_not_touch_the_host():
    with_rows = {name for row in ROWS for name in row.fields.split()}
    assert sorted([*with_rows, *f"{INSIDE} {SAME_EVERYWHERE} {NEVER_STARTS}".split()]) == sorted(FIELDS)


def test_each_row_expects_a_verdict_that_fits_its_takeover():
    assert not [row.name for row in ROWS if (row.proof, row.works) in (("tried", False), ("failed", True))]


@pytest.mark.parametrize("path", sorted(FIELDS - set(BY_VALUE.split())))
def test_the_copy_gets_only_the_allowed_fields(path):
    outer, _, inner = path.partition(".")
    marker = object()
    container = replace(Container("image"), **{outer: NESTED[outer](**{inner: marker}) if inner else marker})
    copy = copy_service(service_with(container), "copy", "/spare", {}).container
    assert (attrgetter(path)(copy) is marker) is (path in f"{INSIDE} {READS_HOST}".split())
    assert copy.network.mode is NetworkMode.HOST


def test_the_copy_has_the_layer_in_its_snapshot():
    container = Container("image", layer=Layer("home", "/srv/home/_layers/home", "digest"))
    assert copy_service(service_with(container), "copy", "/spare", {}).layer == Layer(
        "home", "/spare/srv/home/_layers/home", "digest"
    )


def test_the_copy_has_no_address_port_or_device_of_its_service():
    service = replace(service_with(Container("image")), ports=(Port(80, 80),), devices=("/dev/ttyUSB0",), after=("db",))
    copy = copy_service(service, "copy", "/spare", {})
    assert (copy.address, copy.ports, copy.devices, copy.after) == (None, (), (), ())


KEPT = """--cap-add=cap_net_admin --security-opt=no-new-privileges --sysctl=kernel.shmmax=1 --umask=077
    --mount=type=tmpfs,destination=/a"""
CHECKED_OR_NEUTRAL = """--cap-add=SYS_TIME --security-opt=unmask=ALL --security-opt=seccomp=unconfined --uts=host
    --sysctl=net.ipv4.ip_forward=1 --publish=127.0.0.1:80:80 --ip=10.88.0.9 --log-driver=syslog --volume=/run:/run:rshared
    --privileged"""
UNTRIED = """--cap-add=ALL --cap-add=SYS_MODULE --cap-add=MKNOD --device=/dev/video0 --ipc=host --pid=host
    --network=lan --volume=cache:/cache --volumes-from=sesame --cidfile=/etc/sesame --rootfs --of-a-later-podman=sesame"""


@pytest.mark.parametrize("word", f"{KEPT} {CHECKED_OR_NEUTRAL} {UNTRIED}".split())
def test_a_value_is_harmless_or_checked_or_leaves_the_takeover_untried(word):
    service = service_with(read_options(Container("image"), [word]))
    gaps = list(list_rehearsal_gaps(service))
    assert bool(format_podman_options(copy_service(service, "copy", "/spare", {}).container)) is (word in KEPT.split())
    assert bool(gaps) is (word in UNTRIED.split())
    assert "sesame" not in str(gaps)


def test_a_mount_gets_a_snapshot_or_its_stand_in_or_nothing():
    mounts = tuple(Mount(path, path) for path in ("/srv/home/a", "/srv/homely", "/etc/file", "/run/lamp.sock"))
    service = service_with(read_options(Container("image", mounts=mounts), ["--volume=/srv/homely:/b:ro,rslave"]))
    stand_ins = {"/srv/homely": Mount("/overlay", ""), "/etc/file": Mount("/etc/file", "", read_only=True)}
    assert [mount.source for mount in list_node_mounts(service)] == [*stand_ins, "/run/lamp.sock", "/srv/homely"]
    assert copy_service(service, "copy", "/spare", stand_ins).container.mounts == (
        Mount("/spare/srv/home/a", "/srv/home/a"),
        Mount("/overlay", "/srv/homely"),
        Mount("/etc/file", "/etc/file", read_only=True),
        Mount("/overlay", "/b", read_only=True),
    )


@pytest.mark.parametrize("word", [*KEPT.split(), *UNTRIED.split(), "--cap-add=SYS_NICE", "--volume=/run/dbus:/run/dbus:ro"])
def test_an_update_is_not_blamed_if_its_copy_lacks_what_it_has_added(word):
    earlier = [service_with(Container("image"))]
    later = [service_with(read_options(Container("image"), [word]))]
    assert bool(find_new_need(earlier, later)) is (word not in KEPT.split())
    assert find_new_need(later, later) == find_new_need(later, earlier) == ""
