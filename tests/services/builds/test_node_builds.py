"""Builds by the real Podman, through the program that a node gets."""

import json
import os
import signal
import subprocess

import pytest

from picluster.inventory.images.builds import BuildSecret
from picluster.services.builds.protocol import BuildError, ContextEntry, Trouble
from picluster.services.builds.system.limits import read_free_room
from picluster.services.builds.system.node_build import survey_workshop
from picluster.services.builds.system.workshop import hash_files, update_copy
from picluster.services.containers.image import read_health_check
from tests.patience import until
from tests.services.builds.local_node import BASE, IMAGE, NEEDS, local_node, make_base

APP = """FROM busybox:1
COPY library /library
RUN cat /library >/installed
COPY app /app
ARG GREETING
RUN echo "$GREETING" >/greeting
HEALTHCHECK CMD ["true"]
"""
SLEEPER = "FROM busybox:1\nRUN echo kept >/kept\nRUN {first}; echo begun; sleep 1234{number}\n"


@pytest.fixture
def node():
    with local_node() as node:
        yield node


def make_sleeper(first="true"):
    return SLEEPER.format(first=first, number=os.getpid())


def is_sleeping():
    words = f"sleep 1234{os.getpid()}"
    return words in subprocess.run(["ps", "-eo", "args"], capture_output=True, text=True, check=True).stdout


def list_sent_layers(node):
    return [line for line in node.answers if line.startswith(b'{"kind": "blob"')][1:]


@pytest.mark.slow
@pytest.mark.needs(*NEEDS)
def test_only_what_has_changed_travels_and_is_built(node):
    library = os.urandom(300_000)
    (node.context / "library").write_bytes(library)
    (node.context / "app").mkdir()
    (node.context / "app/main.py").write_text("one")
    (node.context / "app/old.py").write_text("old")
    arguments = (("GREETING", "it's $HOME ${x} %h"),)
    first = node.build(APP, arguments=arguments)
    files = node.read_files(first)
    assert (files["installed"][1], files["greeting"][1]) == (library, b"it's $HOME ${x} %h\n")
    assert read_health_check(first.configuration) == ("true",)
    assert len(list_sent_layers(node)) == 4

    assert node.build(APP, arguments=arguments).number == first.number
    assert (node.sent, list_sent_layers(node)) == (b"", [])

    (node.context / "app/main.py").write_text("two")
    (node.context / "app/old.py").unlink()
    files = node.read_files(node.build(APP, arguments=arguments))
    assert (files["app/main.py"][1], "app/old.py" in files) == (b"two", False)
    assert node.sent == b"two"
    assert sum(map(len, node.answers)) < 20_000

    node.build(APP, arguments=arguments, uses_cache=False)
    assert not any("Using cache" in line for line in node.output)


@pytest.mark.slow
@pytest.mark.needs(*NEEDS)
def test_a_secret_reaches_no_image_output_command_line_or_card(node):
    secret = f"open-sesame-{os.urandom(8).hex()}"
    (node.context / "token").write_text(f"{secret}\n")
    found = []

    def search(line):
        if line == "begun":
            found.append(subprocess.run(["grep", "-rl", secret, node.workshop], capture_output=True, check=False).stdout)
            found.append(
                secret in subprocess.run(["ps", "-ewwo", "args"], capture_output=True, text=True, check=True).stdout
            )

    dockerfile = (
        "FROM busybox:1\nCOPY . /app\nRUN --mount=type=secret,id=token cat /run/secrets/token; echo begun; sleep 2\n"
    )
    built = node.build(dockerfile, secrets=(BuildSecret("token", file=str(node.context / "token")),), on_line=search)
    assert ("***" in node.output, found) == (True, [b"", False])
    assert not any(secret.encode() in line for line in node.answers)
    assert not any(secret.encode() in (content or b"") for _, content in node.read_files(built).values())
    assert subprocess.run(["grep", "-rq", secret, node.root, node.cache], check=False).returncode == 1


class HangUpError(Exception):
    pass


@pytest.mark.slow
@pytest.mark.needs(*NEEDS)
def test_a_failed_or_interrupted_build_leaves_no_process_and_keeps_the_cache(node):
    def hang_up(line):
        if line == "begun":
            raise HangUpError

    def starve(line):
        if line == "begun":
            node.set_free_memory(90)

    with pytest.raises(HangUpError):
        node.build(make_sleeper(), on_line=hang_up)
    assert not is_sleeping()
    with pytest.raises(BuildError) as failure:
        node.build(make_sleeper("echo oops; exit 3"))
    assert (failure.value.trouble, "oops" in node.output, node.sent) == (Trouble.PODMAN, True, b"")
    assert any("Using cache" in line for line in node.output)
    with pytest.raises(BuildError) as failure:
        node.build(make_sleeper(), on_line=starve)
    assert (failure.value.trouble, is_sleeping()) == (Trouble.MEMORY, False)
    assert "--property=MemoryMax=1898000000" in (node.programs / "systemd-run.log").read_text()


@pytest.mark.slow
@pytest.mark.needs(*NEEDS)
def test_a_cache_that_may_be_damaged_is_not_used(node):
    def kill(line):
        if line == "begun":
            node.process.send_signal(signal.SIGKILL)

    with pytest.raises(BuildError, match="ended early"):
        node.build(make_sleeper(), on_line=kill)
    until(lambda: not is_sleeping(), "the build ends with its program")
    assert not survey_workshop(node, IMAGE).stored

    dockerfile = "FROM busybox:1\nRUN echo kept >/kept\n"
    node.build(dockerfile)
    [file] = node.workshop.glob("store/overlay/*/diff/kept")
    file.write_text("rot!\n")
    node.known_layers.clear()
    with pytest.raises(BuildError, match="damaged"):
        node.build(dockerfile)
    assert node.read_files(node.build(dockerfile))["kept"][1] == b"kept\n"


@pytest.fixture
def small_card(node):
    card = node.workshop.parent
    card.mkdir(parents=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=100m", "tmpfs", card], check=True)
    yield card
    subprocess.run(["umount", card], check=True)


@pytest.mark.slow
@pytest.mark.needs(*NEEDS)
def test_neither_a_build_nor_its_cache_fills_the_card(node, small_card):
    whole = read_free_room(small_card)
    with pytest.raises(BuildError) as failure:
        node.build(make_sleeper("dd if=/dev/zero of=/large bs=1M count=70"), spare_bytes=40_000_000)
    assert (failure.value.trouble, read_free_room(small_card)) == (Trouble.ROOM, whole)
    for number in range(3):
        node.build(f"FROM busybox:1\nRUN dd if=/dev/urandom of=/{number} bs=1M count=10\n")
        assert read_free_room(small_card) > 0.74 * whole
    assert survey_workshop(node, IMAGE).has_built
    node.build("FROM busybox:1\nRUN --mount=type=cache,target=/cache dd if=/dev/zero of=/cache/large bs=1M count=30\n")
    assert read_free_room(small_card) == whole


@pytest.mark.slow
@pytest.mark.needs(*NEEDS)
def test_stages_and_a_base_with_a_digest(node):
    pinned = f"{BASE}@sha256:{'1' * 64}"
    dockerfile = f"FROM {pinned} AS first\nRUN echo $WHO >/who\nFROM busybox:1 AS app\nCOPY --link --from=first /who /\n"
    bases = [make_base(pinned, Env=["WHO=pinned"]), make_base()]
    built = node.build(f"{dockerfile}FROM unknown\n", bases=bases, target="app", labels=(("a", "b"),))
    assert node.read_files(built)["who"][1] == b"pinned\n"
    assert json.loads(built.configuration)["config"]["Labels"] == {"a": "b"}
    assert list(built.origin.bases) == [BASE]


def test_a_copy_of_the_context_follows_each_change_of_kind(tmp_path):
    digest = "2d711642b726b04401627ca9fbac32f5c8530fb1903cc4db02258717921a4881"  # of x
    outside = tmp_path / "outside"
    outside.mkdir()
    copy = tmp_path / "copy"
    shapes = (
        [ContextEntry("a", 0o755, digest)],
        [ContextEntry("a", 0o777, target=str(outside))],
        [ContextEntry("a", 0o750), ContextEntry("a/b", 0o600, digest)],
        [],
    )
    for entries in (entries for first in shapes for second in shapes for entries in (first, second)):
        present = dict(hash_files(copy))
        update_copy(copy, entries, {one.path: [b"x"] for one in entries if one.digest and one.path not in present})
        modes = {path.relative_to(copy).as_posix(): path.lstat().st_mode & 0o777 for path in copy.rglob("*")}
        assert (modes, list(outside.iterdir())) == ({one.path: one.mode for one in entries}, [])
    with pytest.raises(BuildError, match="run this again"):
        update_copy(copy, shapes[0], {})


@pytest.mark.slow
@pytest.mark.needs(*NEEDS)
def test_a_base_with_other_settings_shares_no_cached_step(node):
    dockerfile = "FROM busybox:1\nRUN echo $WHO >/who\n"
    for name in ("old", "new"):
        built = node.build(dockerfile, bases=[make_base(Env=[f"WHO={name}"])])
        assert node.read_files(built)["who"][1] == f"{name}\n".encode()


@pytest.mark.slow
@pytest.mark.needs(*NEEDS)
def test_an_argument_is_neither_shown_nor_left_in_the_environment(node):
    built = node.build("FROM busybox:1\nARG TOKEN\nRUN echo ${#TOKEN} >/length\n", arguments=(("TOKEN", "sesame"),))
    settings = json.loads(built.configuration)
    del settings["history"]  # as with Docker
    assert (node.read_files(built)["length"][1], "STEP 2/3: ARG TOKEN" in node.output) == (b"6\n", True)
    assert "sesame" not in f"{settings} {node.output}"


@pytest.mark.slow
@pytest.mark.needs(*NEEDS)
def test_a_mount_neither_deletes_from_the_image_nor_adds_to_it(node):
    (node.context / "lock").write_text("1")
    mounts = "--mount=source=lock,target=lock --mount=source=lock,target=/new/lock --mount=type=cache,target=/app/cache"
    built = node.build(f"FROM busybox:1\nWORKDIR /app\nCOPY lock .\nCOPY lock cache/\nRUN {mounts} cat /new/lock >copy\n")
    names = [name for name in node.read_files(built) if name.startswith(("app/", "new"))]
    assert sorted(names) == ["app/cache", "app/cache/lock", "app/copy", "app/lock"]


@pytest.mark.slow
@pytest.mark.needs(*NEEDS)
def test_a_cached_stage_is_mounted_with_its_last_step(node):
    tool = "FROM busybox:1 AS tool\nRUN echo old >/tool\nRUN echo new >/tool\n"
    for name in ("first", "second"):
        built = node.build(f"{tool}FROM busybox:1\nRUN --mount=from=tool,target=/mnt cat /mnt/tool >/{name}\n")
        assert node.read_files(built)[name][1] == b"new\n"
