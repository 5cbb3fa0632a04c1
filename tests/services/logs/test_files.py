"""The real script trims logs while they are written, and the reader loses and repeats no line."""

import os
import subprocess
import sys
import time
from datetime import UTC, datetime

import pytest

from picluster.runtime.places import ALLOWANCES, LOGS, log_path
from picluster.services.commands.logs import MergedLog
from picluster.services.logs.remote.reader import PRESENT, LogFile, Query, parse_entries, read_program_lines
from picluster.services.logs.requests import format_reader_command
from tests.support.step_script import StepScript

MEGABYTE = 1 << 20


def format_entry(time_s, text, kind="stdout F"):
    return f"{datetime.fromtimestamp(time_s, UTC):%Y-%m-%dT%H:%M:%S}.000000123+00:00 {kind} {text}\n"


def append(file, numbers):
    """Random text takes its whole size also on a file system that compresses."""
    with file.open("a") as log:
        log.writelines(format_entry(number, os.urandom(500).hex()) for number in numbers)
        os.fsync(log.fileno())


def list_times(log):
    return [entry.time_s for entry in log.read_entries()]


@pytest.fixture
def script(tmp_path):
    return StepScript(tmp_path)


@pytest.fixture
def file(script):
    script.write("var/lib/picluster/images/app")
    return script.write(log_path("app")[1:])


@pytest.mark.slow
@pytest.mark.parametrize("can_collapse", [True, False])
def test_a_log_keeps_its_allowance_and_its_follower(script, file, can_collapse):
    if subprocess.run(["fallocate", "--punch-hole", "--length=4096", file], check=False).returncode:
        pytest.skip("this file system has no holes")
    if not can_collapse:
        script.stand_in("fallocate", '[ "$1" != --collapse-range ] && command -p fallocate "$@"')
    script.write(f"{ALLOWANCES[1:]}/app", "1\n")
    neighbour = script.write(log_path("neighbour")[1:])
    append(neighbour, range(3_000))
    follower = LogFile(file, "app")
    sleeper = LogFile(file, "app")
    append(file, range(100))
    seen = list_times(follower)
    list_times(sleeper)
    for first in (100, 3_100):
        append(file, range(first, first + 2_900))
        seen += list_times(follower)
        append(file, range(first + 2_900, first + 3_000))
        assert script.run("trim-logs").stderr == ""
        seen += list_times(follower)
    assert seen == list(range(6_100))
    first_s, is_trimmed = follower.find_beginning()
    assert is_trimmed
    assert list_times(sleeper) == list(range(int(first_s), 6_100))
    assert MEGABYTE <= len(file.read_bytes().replace(b"\0", b"")) < 1.1 * MEGABYTE
    assert LogFile(neighbour, "").find_beginning() == (0, False)


def test_only_the_old_log_of_a_removed_container_is_deleted(script, file):
    old, recent = (script.write(log_path(name)[1:]) for name in ("old", "recent"))
    for path in (file, old):
        os.utime(path, (1, 1))
    script.run("trim-logs")
    assert set(file.parent.iterdir()) == {file, recent}


def start(script, file):
    script.stand_in("podman")
    assert script.run_command("start", "app", settings={"log": file}).returncode == 0


@pytest.mark.parametrize("end", [format_entry(1, "last")[:-1], format_entry(1, "last", "stdout P"), format_entry(1, "last")])
def test_a_new_run_begins_a_new_line(script, file, end):
    file.write_text(end)
    start(script, file)
    file.write_text(file.read_text() + format_entry(2, "first"))
    assert [entry.text for entry in LogFile(file, "app").read_entries()] == ["last", "first"]


def test_the_driver_none_writes_nothing_until_it_is_taken_back(script, file):
    allowance = script.write(f"{ALLOWANCES[1:]}/app", "0\n")
    start(script, file)
    assert file.is_char_device()
    assert read_program_lines(file, 8, 1.0) == []
    allowance.unlink()
    start(script, file)
    assert file.is_file()


@pytest.mark.parametrize("count", [1, 62, 63, 500])
@pytest.mark.parametrize(("since_s", "until_s"), [(0, 0), (150, 0), (20, 200)])
def test_the_last_lines_of_a_time_are_the_programs_own(file, count, since_s, until_s):
    append(file, range(300))
    file.write_text(file.read_text() + format_entry(299, "x" * 999, "timer:cron F") * 100)
    times = [float(line.split()[0]) for line in read_program_lines(file, count, since_s, until_s)]
    assert times == list(range(since_s, (until_s or 299) + 1))[-count:]


def test_a_node_merges_the_file_with_the_journal_in_which_an_earlier_release_has_logged(script, file):
    pieces = [(3, "a ", "stdout P"), (4, "wrong", "stderr F"), (5, "line", "stdout F"), (7, "done", "timer:cron F")]
    file.write_text("".join(format_entry(*piece) for piece in pieces))
    script.stand_in(
        "journalctl", f"printf '%s\\n' '1.0 app[7]: old' '  more' '2.0 podman[8]: {'a' * 64}' '6.0 step[9]: ill'"
    )
    programs = script.root / "opt/picluster/bin"
    (programs / "python3").symlink_to(os.path.realpath(sys.executable))
    command = format_reader_command(Query(f"{script.root}{LOGS}", ["container-app.service"]))
    output = subprocess.check_output(["/bin/sh", "-c", command], env={**os.environ, "PATH": str(programs)}, text=True)
    assert output.replace(".000000", "").splitlines() == [
        "#beginning 3.0 app whole",
        *("1 app[7]: old", "1 app[7]: more", "4 app: wrong", "5 app: a line", "6 step[9]: ill", "7 app[timer:cron]: done"),
        PRESENT,
    ]


@pytest.mark.parametrize(("last_lines", "texts", "has_gap"), [(-1, "abc", True), (1, "bc", False), (0, "c", False)])
def test_new_lines_wait_for_the_past_of_all_nodes_and_a_gap_is_named(last_lines, texts, has_gap):
    lines = []
    notes = []
    log = MergedLog(["pi1", "pi2", "pi3"], Query("", [], last_lines), lambda _, line: lines.append(line), notes.append)
    for line in ("#beginning 200000.0 app trimmed", "200000.0 app: b", PRESENT, "300000.0 app: c"):
        log.receive("pi2", line)
    for line in ("#beginning 100000.0 app whole", "100000.0 app: a", PRESENT):
        log.receive("pi1", line)
    assert not lines
    log.end_past("pi3")
    assert "".join(line[-1] for line in lines) == texts
    assert any(note.startswith("pi2 has discarded the logs of app") for note in notes) == has_gap


def test_a_line_without_an_end_keeps_its_place_and_each_entry_reaches_the_controller_unchanged(file):
    entries = [(1, "no end", "stdout P"), (9, "a: b", "timer:cron F"), (9, "", "stderr F"), (9, " c\rd", "stdout F")]
    file.write_text("".join(format_entry(*entry) for entry in entries))
    read = list(LogFile(file, "app").read_entries())
    assert [entry.text for entry in read] == [text for _, text, _ in entries]
    assert list(parse_entries(entry.format() for entry in read)) == read


@pytest.mark.parametrize(("behind_s", "texts"), [(0, ["new"]), (3 * 86_400, ["new"]), (-3 * 86_400, ["old", "new"])])
def test_a_clock_that_is_wrong_hides_no_recent_line(script, file, behind_s, texts):
    now_s = time.time()
    file.write_text(format_entry(now_s - 900, "old") + format_entry(now_s - 60, "new"))
    script.stand_in("journalctl")
    programs = script.root / "opt/picluster/bin"
    (programs / "python3").symlink_to(os.path.realpath(sys.executable))
    query = Query(str(file.parent), ["container-app.service"], since_s=now_s + behind_s - 600, asked_s=now_s + behind_s)
    command = ["/bin/sh", "-c", format_reader_command(query)]
    output = subprocess.check_output(command, env={**os.environ, "PATH": str(programs)}, text=True)
    assert [line.split()[-1] for line in output.splitlines() if line[0] != "#"] == texts
