"""The files that a start has opened are noted by the real kernel, and come into the page cache of another run."""

import ctypes
import mmap
import os
import shutil
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from picluster.core.model.services import slice_of
from picluster.lab.booted.control_groups import ControlGroup, find_control_group_obstacle
from picluster.volumes.system import start_lists
from picluster.volumes.system.read_ahead import list_newest_files, read_ahead
from picluster.volumes.system.start_lists import StartListFiles
from picluster.volumes.system.start_recorder import OpenedFiles, Start, is_just_created
from tests.patience import until

MIB = 1 << 20


def cold_file(path, size):
    with path.open("wb") as file:
        file.write(os.urandom(size))
        os.fsync(file.fileno())
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    return os.fsencode(path)


def is_cached(path):
    with path.open("r+b") as file, mmap.mmap(file.fileno(), 0) as mapped:
        pages = ctypes.create_string_buffer(-(-len(mapped) // mmap.PAGESIZE))
        assert ctypes.CDLL(None).mincore(ctypes.byref(ctypes.c_char.from_buffer(mapped)), len(mapped), pages) == 0
        return all(page & 1 for page in pages.raw)


def test_the_files_of_a_saved_list_are_in_the_cache_afterwards(tmp_path):
    lists = StartListFiles(tmp_path / "lists", {"home": "home"})
    assert lists.load("home") == b""
    content = b"/is/gone\0" + cold_file(tmp_path / "a program", 3 * MIB) + b"\0"
    lists.save("home", content)
    lists.read_ahead(["home", "other"])
    assert lists.load("home") == content
    assert is_cached(tmp_path / "a program")


def test_only_plain_files_are_read_once_and_as_far_as_the_memory_goes(tmp_path):
    os.mkfifo(tmp_path / "pipe")
    (tmp_path / "link").symlink_to("/dev/zero")
    small, large, last = (cold_file(tmp_path / name, size) for name, size in (("a", 1_000), ("b", MIB), ("c", 500)))
    others = [os.fsencode(tmp_path / name) for name in ("pipe", "link", ".")]
    assert read_ahead([*others, b"", small, small, large, last], most_bytes=MIB) == 1_500


def test_of_a_volume_the_files_that_changed_last_come_first_and_links_are_not_followed(tmp_path):
    (tmp_path / "data/db").mkdir(parents=True)
    (tmp_path / "data/link").symlink_to(tmp_path)
    for age, name in enumerate(("data/db/log", "data/photo", "outside")):
        (tmp_path / name).touch()
        os.utime(tmp_path / name, (0, 1_000 - age))
    assert list_newest_files(bytes(tmp_path / "data")) == [bytes(tmp_path / "data/db/log"), bytes(tmp_path / "data/photo")]
    assert list_newest_files(bytes(tmp_path / "gone")) == []


@pytest.mark.needs("root")
def test_what_a_process_outside_the_slice_opens_is_not_noted(tmp_path):
    """One that has ended counts as inside. `tests/machines/services/test_household.py` has real services and containers."""
    for name in ("theirs", "ours"):
        (tmp_path / name).write_text(name)
    opens = OpenedFiles()
    start = opens.starts["picluster-home.slice"] = Start()
    opens.watch(str(tmp_path))
    (tmp_path / "ours").read_text()
    subprocess.run(["cat", tmp_path / "theirs"], check=True, stdout=subprocess.DEVNULL)
    opens.read()
    os.close(opens.events)
    assert [path for path in opens.list_paths(start) if path.startswith(str(tmp_path))] == [str(tmp_path / "theirs")]


@pytest.mark.needs("root")
def test_a_library_that_is_alike_on_the_node_and_in_an_image_is_listed_in_both(tmp_path):
    own = tmp_path / "libc.so"
    in_image = tmp_path / "layer" / own.relative_to("/")
    own.write_text("code")
    in_image.parent.mkdir(parents=True)
    shutil.copy2(own, in_image)
    opens = OpenedFiles()
    start = opens.starts["picluster-home.slice"] = Start()
    opens.watch(str(tmp_path))
    subprocess.run(["cat", own], check=True, stdout=subprocess.DEVNULL)
    opens.read()
    os.close(opens.events)
    assert str(in_image) not in opens.list_paths(start)
    opens.layers[str(tmp_path / "layer")] = None
    assert [path for path in opens.list_paths(start) if path.startswith(str(tmp_path))] == [str(own), str(in_image)]


@pytest.fixture
def scripts(monkeypatch):
    """The programs that were started."""
    processes, start = [], start_lists.start
    monkeypatch.setattr(
        start_lists, "start", lambda *words, **options: processes.append(start(*words, **options)) or processes[-1]
    )
    yield processes
    for process in processes:
        process.kill()


@pytest.mark.slow
@pytest.mark.needs("root")
@pytest.mark.skipif(bool(find_control_group_obstacle()), reason="needs control groups")
def test_one_program_records_all_starts_and_gives_each_its_own_files(tmp_path, scripts):
    services = [f"app-{number}" for number in range(30)]
    lists, group, readers = StartListFiles(tmp_path, {}), ControlGroup(f"starts-{os.getpid()}"), []
    with tempfile.TemporaryDirectory(dir="/var/tmp") as folder, ThreadPoolExecutor(len(services)) as pool:
        recordings = [pool.submit(lists.record, service) for service in services]
        try:
            for service in services:
                (group.path / slice_of(service)).mkdir()
                Path(folder, service).write_text(service)
                line = 'echo $$ >"$0/cgroup.procs"; while sleep 1; do read -r _ <"$1"; done'
                readers.append(subprocess.Popen(["sh", "-c", line, group.path / slice_of(service), Path(folder, service)]))
            for service, recording in zip(services, recordings, strict=True):
                paths = os.fsdecode(recording.result()).split("\0")
                assert [path for path in paths if path.startswith(folder)] == [f"{folder}/{service}"]
        finally:
            group.kill()
            for reader in readers:
                reader.wait()
            group.remove()
    until(lambda: [process.returncode for process in scripts] == [0], "the only recorder has ended")


@pytest.mark.needs("root")
def test_a_recorder_that_is_killed_leaves_no_start_waiting_and_the_next_gets_a_new_one(tmp_path, scripts):
    lists = StartListFiles(tmp_path, {})
    with ThreadPoolExecutor(2) as pool:
        for count in (1, 2):
            recordings = [pool.submit(lists.record, service) for service in ("web", "db")]
            until(lambda: len(lists._recorder._waiting) == 2, "both are recorded")
            scripts[-1].kill()
            assert ([recording.result() for recording in recordings], len(scripts)) == ([b"", b""], count)


def test_a_container_that_was_mounted_just_before_the_recorder_began_counts_as_starting(tmp_path):
    (tmp_path / "lower").touch()
    assert is_just_created(f"{tmp_path}/merged")
    os.utime(tmp_path / "lower", (0, 0))
    assert not is_just_created(f"{tmp_path}/merged")
