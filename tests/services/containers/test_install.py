"""What a node gets for a service in a container."""

import base64
import json
import shlex
from dataclasses import replace

import pytest

from picluster.controller.plan.node_planner import build_node_plan
from picluster.core.unit_steps import RUNTIME
from picluster.inventory import load
from picluster.provision.node_context import CONTROLLERS, NodeImage, SourceFile
from picluster.provision.remote.steps.files import MakeDirectory, Write
from picluster.provision.remote.steps.images import LoadImage, RemoveImages
from picluster.provision.remote.steps.units import RefreshUnit
from picluster.provision.steps import Blob
from picluster.services.card.remote.repair import DiscardDamage
from picluster.services.containers.image import read_health_check
from picluster.services.containers.install import format_container_unit, image_link_path, image_marker_path
from picluster.services.system.stored_images import find_paths_without_volume, read_tag_digest
from picluster.services.updates.node_paths import release_path
from tests.podman import arguments_of, settings_of
from tests.provision.example_nodes import BOOKWORM, INVENTORY, MATERIAL, NOW_S, a_file, apply_steps

IMAGE = "docker.io/library/notes:1"
NOTES = """
[volumes.notes]
nodes = ["pi1"]
[services.notes]
image = "notes:1"
address = "web"
ports = ["80:8080", "53/udp"]
volumes = ["notes:/data", "/etc/localtime:/etc/localtime:ro"]
environment = { GREETING = 'half "a" $word, 50 %, and a \\ more' }
files = { "/etc/notes.conf" = "notes/conf" }
secrets = { "/run/secrets/password" = "notes" }
options = ["--cap-add=NET_ADMIN"]
command = ["notes", "--title", "Our notes"]
"""
CLUSTER = load(INVENTORY + NOTES, "home.toml")
[SERVICE] = CLUSTER.services
READY = NodeImage(IMAGE, "1" * 64, b"{}", "2" * 64, (Blob(b"layer"),))
FILES = {"notes/conf": SourceFile(b"colour = blue\n", 0o644)}


def planned(node="pi1", images=None, facts=BOOKWORM):
    images = {IMAGE: READY} if images is None else images
    material = replace(MATERIAL, images=images, service_files=FILES, service_secrets={"notes": b"sesame\n"})
    return build_node_plan(CLUSTER, CLUSTER.node(node), material, facts, now_s=NOW_S)


def steps(plan, kind):
    return [step for step in plan.steps if isinstance(step, kind)]


def words(text, key):
    """The words of a command line as systemd reads them."""
    [line] = [line.partition("=")[2] for line in text.splitlines() if line.startswith(f"{key}=")]
    return [word.replace("%%", "%").replace("$$", "$") for word in shlex.split(line)]


def test_the_image_and_the_data_come_before_the_unit():
    plan = planned()
    kinds = [type(step) for step in plan.steps]
    [unit] = [step for step in steps(plan, Write) if step.path == "/etc/systemd/system/container-notes.service"]
    [image] = steps(plan, LoadImage)
    assert (image.service, image.reference, image.number, image.blobs) == ("notes", IMAGE, "1" * 64, READY.parts)
    assert MakeDirectory("/srv/notes", as_it_is=True) in plan.steps
    assert kinds.index(LoadImage) < plan.steps.index(unit)
    assert not steps(plan, RemoveImages)


def test_the_unit_runs_the_container_in_its_own_control_group():
    text = format_container_unit(SERVICE, SERVICE.container, READY.number)
    assert words(text, "ExecStart") == [RUNTIME, "start", "notes"]
    assert settings_of(text).filled_folders == [("/srv/notes", "/data", False)]
    assert arguments_of(text) == [
        "--log-opt=path=/var/lib/picluster-logs/notes.log",
        "--publish=80:8080/tcp",
        "--publish=53:53/udp",
        *("--name=notes", "--rm", "--detach", "--sdnotify=conmon"),
        "--log-driver=k8s-file",
        "--volume=/srv/notes:/data",
        "--volume=/etc/localtime:/etc/localtime:ro",
        "--volume=/var/lib/picluster/mounts/notes/etc/notes.conf:/etc/notes.conf:ro",
        "--volume=/var/lib/picluster/mounts/notes/run/secrets/password:/run/secrets/password:ro",
        "--env=GREETING=<hidden>",
        *("--replace", "--cgroups=disabled", "--pull=never", "--image-volume=ignore", "--no-healthcheck"),
        "--hostname=notes",
        "--cap-add=NET_ADMIN",
        READY.number,
        *("notes", "--title", "Our notes"),
    ]
    assert "WantedBy" not in text, "only the executor starts it"
    assert words(text, "SuccessExitStatus") == ["129", "130", "141", "143"], "a program that SIGTERM ended has not failed"


def test_secrets_are_readable_in_the_container_and_not_in_its_unit():
    plan = planned()
    [secret] = [step for step in steps(plan, Write) if step.path.endswith("/run/secrets/password")]
    assert (secret.mode, secret.secret) == (0o444, True)
    assert "sesame" not in "".join(change.diff for change in plan.changes)


def test_a_node_without_the_data_gets_nothing_and_a_hint():
    plan = planned("pi2", facts=replace(BOOKWORM, serial="2"))
    assert "cannot run notes: its data is only on pi1" in plan.notes
    assert not steps(plan, LoadImage)


@pytest.mark.parametrize("other_damage", [(), ("/etc/picluster/cluster.key",)])
def test_a_damaged_image_is_removed_only_for_a_new_one(other_damage):
    files = {**BOOKWORM.files, image_marker_path("notes"): replace(a_file("{}"), digest=READY.digest)}
    facts = replace(BOOKWORM, files=files, damaged=frozenset({image_link_path("notes"), *other_damage}))
    assert steps(planned(facts=facts), DiscardDamage) == [DiscardDamage(("notes",))]
    assert steps(planned(facts=facts), LoadImage)
    plan = planned(images={IMAGE: "the registry does not answer"}, facts=facts)
    assert steps(plan, DiscardDamage) == [DiscardDamage(())] * len(other_damage)


def test_an_image_that_is_out_of_reach_changes_nothing_else():
    plan = planned(images={IMAGE: "the registry does not answer"})
    assert "cannot run notes: its image is not available: the registry does not answer" in plan.notes
    assert not steps(plan, LoadImage)
    assert plan.steps


@pytest.mark.parametrize(("digest", "loads"), [("2" * 64, False), ("3" * 64, True)])
def test_an_image_is_loaded_if_there_is_another_and_the_old_one_removed_later(digest, loads):
    there = {**BOOKWORM.files, image_marker_path("notes"): replace(a_file(""), digest=digest)}
    plan = planned(facts=replace(BOOKWORM, files=there))
    assert bool(steps(plan, LoadImage)) is loads
    assert bool(steps(plan, RemoveImages)) is loads
    if loads:
        assert plan.steps.index(steps(plan, LoadImage)[0]) < plan.steps.index(steps(plan, RemoveImages)[0])


def test_data_of_the_image_that_no_volume_has_is_named():
    plan = planned(images={IMAGE: replace(READY, volumes=("/cache", "/data", "/data/db"))})
    [note] = plan.notes
    assert note == "the image of notes has data in /cache, which gets a volume"


def plan_with(more, image=READY, facts=BOOKWORM):
    cluster = load(f'{INVENTORY}[services.notes]\nimage = "notes:1"\naddress = "web"\n{more}', "home.toml")
    return build_node_plan(cluster, cluster.node("pi1"), replace(MATERIAL, images={IMAGE: image}), facts, now_s=NOW_S)


def unit_in(plan):
    [unit] = [step for step in steps(plan, Write) if step.path.endswith("/container-notes.service")]
    return unit.content.decode()


def test_init_brings_its_package():
    assert "catatonit" in repr(plan_with('options = ["--init"]').steps)
    assert "catatonit" not in repr(plan_with("").steps)


def test_a_container_that_starts_at_boot_waits_for_the_network():
    assert "Wants=network-online.target\nAfter=network-online.target\n" in unit_in(plan_with('run = "everywhere"'))


def test_ready_can_be_the_health_check_of_the_image():
    configuration = b'{"config": {"Healthcheck": {"Test": ["CMD-SHELL", "pg_isready || exit 1"]}}}'
    plan = plan_with('ready = ["HEALTHCHECK"]', replace(READY, health=read_health_check(configuration)))
    assert settings_of(unit_in(plan)).ready == ["/bin/sh", "-c", "pg_isready || exit 1"]
    plan = plan_with('ready = ["HEALTHCHECK"]')
    assert not settings_of(unit_in(plan)).ready
    assert any("has no HEALTHCHECK" in note for note in plan.notes)


def test_changed_services_restart_in_the_order_of_their_start():
    plan = plan_with('after = ["db"]\n[services.db]\nimage = "notes:1"\naddress = "web"')
    assert [step.name for step in steps(plan, RefreshUnit)] == ["container-db.service", "container-notes.service"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "settings"),
    [
        ('["--memory=512m"]', {"MemoryMax=544M", "MemorySwapMax=512M", "OOMPolicy=continue"}),
        ('["-m", "1g", "--memory-swap", "1g"]', {"MemoryMax=1056M", "MemorySwapMax=0M", "OOMPolicy=continue"}),
        ('["--memory=1g", "--memory-swap=-1"]', {"MemoryMax=1056M", "OOMPolicy=continue"}),
        ('["--cpu-shares=512", "--cpuset-cpus=0-1"]', {"CPUWeight=50", "AllowedCPUs=0-1"}),
        ('["--pids-limit=100"]', {"TasksMax=164"}),
        ('["--memory=0", "--pids-limit=-1", "--cpus=0"]', set()),
    ],
)
def test_limits_become_settings_of_the_unit(options, settings):
    lines = set(unit_in(plan_with(f"options = {options}")).splitlines()) ^ set(unit_in(plan_with("")).splitlines())
    assert {line for line in lines if '"layer":' not in line} == settings


@pytest.mark.parametrize(("controllers", "warned"), [("cpu io pids", True), ("cpu io memory pids", False)])
def test_a_memory_limit_that_the_kernel_ignores_is_named(controllers, warned):
    facts = replace(BOOKWORM, files={**BOOKWORM.files, CONTROLLERS: a_file(controllers)})
    notes = plan_with('options = ["--memory=512m"]', facts=facts).notes
    assert any("memory limit of notes has no effect" in note for note in notes) is warned


def test_the_stored_image_tells_a_backup_which_data_has_no_volume(tmp_path):
    declared = {path: {} for path in ("/my cache", "/data", "/data/db", "/var/lib/db")}
    (tmp_path / "abc").mkdir()
    (tmp_path / "notes").symlink_to("abc")
    (tmp_path / f"abc/={base64.b64encode(b'sha256:abc').decode()}").write_text(json.dumps({"config": {"Volumes": declared}}))
    assert find_paths_without_volume(SERVICE, tmp_path) == ["/my cache", "/var/lib/db"]


def test_a_node_knows_the_digest_of_a_tag(tmp_path):
    assert read_tag_digest(SERVICE.unit, tmp_path) == ""
    file = tmp_path / release_path(SERVICE.unit)[1:]
    file.parent.mkdir(parents=True)
    file.write_text("sha256:new")
    assert read_tag_digest(SERVICE.unit, tmp_path) == "sha256:new"


@pytest.mark.parametrize(("free_mb", "is_refused"), [(200, True), (400, False)])
def test_an_image_leaves_the_reserve_of_the_card(free_mb, is_refused):
    plan = planned(facts=replace(BOOKWORM, free_bytes=free_mb * 1_000_000, used_bytes=30_000_000_000))
    assert ("its disk is too full" in plan.problem) is is_refused


@pytest.mark.parametrize(
    ("sections", "is_refused"),
    [("", False), (NOTES.replace("Our notes", "Mine"), True), (NOTES.replace("services.notes", "services.other"), True)],
    ids=["removed", "changed", "replaced"],
)
def test_on_a_full_card_a_container_can_only_be_removed(sections, is_refused):
    facts = apply_steps(BOOKWORM, [step for step in planned().steps if not isinstance(step, LoadImage)])
    marker = replace(a_file(""), digest=READY.digest)
    facts = replace(facts, files={**facts.files, image_marker_path("notes"): marker}, free_bytes=0)
    cluster = load(INVENTORY + sections, "home.toml")
    material = replace(MATERIAL, images={IMAGE: READY}, service_files=FILES, service_secrets={"notes": b"sesame\n"})
    material = replace(material, inventory_text=(INVENTORY + sections + "\n").encode())
    plan = build_node_plan(cluster, cluster.node("pi1"), material, facts, now_s=NOW_S)
    assert ("its disk is too full" in plan.problem) is is_refused
    assert bool(steps(plan, RemoveImages)) is not is_refused


def test_the_runtime_sets_the_limit_on_processor_time():
    assert settings_of(unit_in(plan_with('options = ["--cpus=1.5"]'))).cpu_percent == 150


def test_an_app_adopts_what_it_had_in_a_volume_of_its_image():
    container = replace(SERVICE.container, like_docker=True)
    settings = settings_of(format_container_unit(replace(SERVICE, container=container), container, "id", ["/data/db"]))
    assert settings.adoptions == [("/srv/notes/./db", "/var/lib/picluster-containers/notes/./data/db")]


def test_a_port_for_the_reverse_proxy_is_closed_to_others_before_the_container_starts():
    container = replace(SERVICE.container, door="192.0.2.9", door_ports=(80,))
    unit = format_container_unit(replace(SERVICE, container=container), container, READY.number)
    assert settings_of(unit).proxy_address == "192.0.2.9"
    assert settings_of(unit).private_ports == [f"{SERVICE.ports[0].at}:80"]
