"""`picluster spread` with GNU parallel, OpenSSH and real SSH servers: what a user types, and what is there afterwards."""

import json
import re
import signal
import struct
import subprocess
import zlib
from contextlib import suppress
from pathlib import Path

import pytest

from picluster.core.model.vitals import JOB_FILES
from tests.jobs.cluster import cluster
from tests.needs import need
from tests.patience import until
from tests.support.python import PYTHON_WORD

MANUAL = Path(__file__).parents[2] / "docs/guides/batch-jobs.md"
pytestmark = pytest.mark.scenario

EXAMPLES = [
    line for line in re.findall(r"^    (picluster spread .+)$", MANUAL.read_text(), re.MULTILINE) if "--example" not in line
]


@pytest.fixture
def pis(tmp_path):
    need("parallel", "ssh", "sshd")
    with cluster(tmp_path) as made:
        yield made
        until(lambda: made.left() == [], made.left)  # nobody waits for a node that had not answered when all was done
        assert not [*made.desk.glob(".picluster*")]


def test_each_file_has_its_result(pis):
    names = ["one.txt", "two words.txt", "grün.txt", "it's.txt", "new\nline.txt", "-v.txt"]
    for name in names:
        (pis.desk / name).write_text(name)
    result = pis.result("--", "sed s/$/!/ ./{} > ./{.}.out", ":::", *names)
    assert (result["done"], result["failed"]) == (6, [])
    for name in names:
        assert (pis.desk / name).with_suffix(".out").read_text() == "!\n".join(name.split("\n")) + "!"


@pytest.mark.parametrize("line", EXAMPLES)
def test_the_examples_of_the_manual_work(pis, line):
    pis.files(
        **{"a.mov": "a", "b.mov": "b", "c.txt": "2\n1\n2\n", "render.py": "print()", "simulate": "#!/bin/sh\necho $1 $2\n"}
    )
    (pis.desk / "simulate").chmod(0o755)
    words = f'set -e; picluster() {{ {PYTHON_WORD} -m picluster.cli.main "$@"; }}; {line.replace("seq 500", "seq 3")}'
    done = subprocess.run(
        ["bash", "-c", words], check=False, cwd=pis.desk, env=pis.environment, capture_output=True, text=True, timeout=60
    )
    assert done.returncode == 0, done.stderr
    if "ffmpeg" in line and "--dry-run" not in line:
        assert (pis.desk / "b.mp4").read_text() == "b"


def test_files_from_elsewhere_have_their_results_beside_them(pis):
    films = pis.desk.parent / "films"
    (films / "old").mkdir(parents=True)
    (films / "old/a.mov").write_text("a")
    (pis.desk / "b.mov").write_text("b")
    pis.spread("--", "gzip -k {}", ":::", str(films / "old/a.mov"), "../films/old", str(pis.desk / "b.mov"), code=1)
    assert (films / "old/a.mov.gz").exists()
    assert (pis.desk / "b.mov.gz").exists()


def test_a_program_and_what_it_needs_are_sent_along(pis):
    pis.files(**{"work.sh": '. ./lib/words\necho "$word $1" > "out/$1"\n'})
    (pis.desk / "lib").mkdir()
    (pis.desk / "lib/words").write_text("word=hello\nmkdir -p out\n")
    pis.spread("--bf", "lib", "--", "sh", "work.sh", "{}", ":::", "1", "2")
    assert (pis.desk / "out/2").read_text() == "hello 2\n"


def test_output_is_shown_once_and_in_order(pis):
    output, errors = pis.spread("-k", "--", "echo {} {#}; echo noise >&2", ":::", *"cab")
    assert output.splitlines() == ["c 1", "a 2", "b 3"]
    assert "noise" not in errors
    assert "3 of 3 tasks done" in errors


def test_a_run_continues_with_what_is_missing(pis):
    pis.files(a="1", b="2", c="3")
    words = ("--", "sed s/$/!/ {} > {}.out && cat {}.out", ":::", *"abc")
    assert pis.result(*words)["done_before"] == 0
    pis.files(b="new")
    (pis.desk / "c.out").unlink()
    assert pis.result(*words)["done_before"] == 1
    assert (pis.desk / "b.out").read_text() == "new!"
    assert pis.result(*words, "d", code=1)["done_before"] == 3
    assert pis.result("--again", *words)["done_before"] == 0


def test_files_are_changed_in_place_once(pis):
    pis.files(a="1", b="2")
    for _ in range(2):
        pis.spread("--", "sed", "-i", "s/$/!/", "{}", ":::", "a", "b")
    assert [(pis.desk / name).read_text() for name in "ab"] == ["1!", "2!"]


def test_a_failed_command_is_reported_with_its_reason(pis):
    pis.files(a="1", b="2")
    result = pis.result(
        "--retries", "2", "--", "echo half > {}.out; cat {}; echo sorry >&2; test {} = a", ":::", *"ab", code=1
    )
    [failed] = result["failed"]
    assert failed["reason"] == "exit code 1: sorry"
    assert (pis.desk / "a.out").exists()
    assert not (pis.desk / "b.out").exists()


def test_the_sensors_of_a_node_know_how_many_pieces_it_runs(pis):
    before = {*Path("/").glob(f"{JOB_FILES.lstrip('/')}*")}
    process = pis.begin("-l", "pi1", "-j3", "--", "sleep 33.3; : {}", ":::", "1", "2", "3")

    def sizes():
        for file in {*Path("/").glob(f"{JOB_FILES.lstrip('/')}*")} - before:
            with suppress(FileNotFoundError):  # that of another test, whose job has just ended
                yield file.stat().st_size

    until(lambda: 3 in list(sizes()), "three run")
    process.send_signal(signal.SIGINT)
    process.communicate(timeout=20)


def test_a_halt_ends_the_others_which_have_not_failed(pis):
    words = ("--halt", "now,fail=1", "--", "test {} = 1 && exit 3; sleep 34.4", ":::", "1", "2", "3")
    assert [failed["reason"] for failed in pis.result(*words, code=2)["failed"]] == ["exit code 3"]


def test_inputs_are_written_as_for_parallel(pis):
    pis.files(list="x,1\ny,2\n")
    assert pis.spread("-k", "-C", ",", "-a", "list", "--", "echo {2} {1}")[0] == "1 x\n2 y\n"
    assert pis.spread("-k", "-N", "2", "--", "echo {1}-{2}", told="a\nb\nc\n")[0] == "a-b\nc-\n"


def test_a_command_that_takes_too_long_ends_with_all_that_it_has_started(pis):
    result = pis.result("--timeout", "1", "--", "setsid sleep 31.7 & sleep 31.7; echo {}", ":::", "a", code=2)
    assert result["failed"][0]["reason"] == "more than 1 s"


def test_a_missing_program_is_named(pis):
    _, errors = pis.spread("--", "blender", "-b", "{}", ":::", "a", code=2)
    assert "pi1: blender: not installed" in errors
    assert "packages" in errors


def test_a_login_that_prints_text_is_named(pis):
    """Many people greet themselves in ~/.bashrc."""
    python = pis.servers["pi2"].place / "bin/python3"
    python.write_text(python.read_text().replace("#!/bin/sh\n", "#!/bin/sh\necho Welcome to this Pi of mine\n"))
    first, second, *_ = pis.spread("--dry-run", "-j", "3", "--", "echo", ":::", "a", "b")[0].splitlines()
    assert first == "pi1  3 at once"
    assert second.startswith("pi2  nothing    (the node's shell prints text")


def test_a_plan_says_who_gets_how_much(pis):
    output, _ = pis.spread("--dry-run", "-j", "3", "--", "echo", ":::", "a", "b")
    assert output.splitlines() == ["pi1  3 at once", "pi2  3 at once", "pi3  3 at once", "2 tasks, 9 at once"]


def test_the_example_makes_a_picture_and_a_plot(pis):
    output, _ = pis.spread("--example", "64")
    assert [line.split()[0] for line in output.splitlines()[:3]] == ["1", "2", "3"]
    assert {file.name for file in (pis.desk / "mandelbrot").iterdir()} == {"mandelbrot.png", "mandelbrot.py", "speed-up.svg"}
    data = (pis.desk / "mandelbrot/mandelbrot.png").read_bytes()
    assert struct.unpack("!II", data[16:24]) == (64, 36)
    compressed = data[data.index(b"IDAT") + 4 : data.index(b"IEND") - 8]
    assert len(zlib.decompress(compressed)) == 36 * (1 + 3 * 64)
    assert "<svg" in (pis.desk / "mandelbrot/speed-up.svg").read_text()


@pytest.mark.needs("root")
def test_a_full_disk_gives_its_pieces_to_the_others(pis):
    """Its last part is written without an error, and half a file must never count as one."""
    pis.small_disk("pi1")
    for name in "abcdef":
        (pis.desk / name).write_bytes(bytes(200_000))
    process = pis.begin("--json", "-j1", "--", f"sleep 0.3; {pis.at_gate}; wc -c {{}} > {{}}.size", ":::", *"abcdef")
    until(lambda: pis.running("pi2") and pis.running("pi3"), "both others have a piece")
    pis.gate.touch()
    output, errors = process.communicate(timeout=60)
    assert process.returncode == 0, errors
    assert [node["pieces"] > 0 for node in json.loads(output)["nodes"]] == [False, True, True]
    assert {(pis.desk / f"{name}.size").read_text() for name in "abcdef"} == {f"200000 {name}\n" for name in "abcdef"}


def test_a_lost_node_gives_its_pieces_to_the_others(pis):
    names = [f"{number}" for number in range(12)]
    pis.files(**dict.fromkeys(names, "x"))
    process = pis.begin("--json", "-j2", "--", f"test {{}} = 0 || {pis.at_gate}; echo {{}} >> {{}}.out", ":::", *names)
    until(lambda: (pis.desk / "0.out").exists() and pis.running("pi2") == 2, "a result is there, and pi2 is at work")
    pis.cut("pi2")
    pis.gate.touch()
    output, errors = process.communicate(timeout=60)
    assert process.returncode == 0, errors
    assert json.loads(output)["began_again"] > 0
    assert [(pis.desk / f"{name}.out").read_text() for name in names] == [f"{name}\n" for name in names]
    assert pis.left(), "nobody could tidy up there"
    with pis.servers["pi2"]:
        pis.spread("-l", "pi2", "--", "true", ":::", "1")


def test_ctrl_c_ends_everything_and_the_next_run_goes_on(pis):
    names = [f"{number}" for number in range(8)]
    words = ("-j1", "--", "test {} -lt 6 || sleep 32.3; echo {} > {}.out", ":::", *names)
    process = pis.begin(*words)
    until(lambda: len([*pis.desk.glob("*.out")]) == 6, "some are done")
    process.send_signal(signal.SIGINT)
    _, errors = process.communicate(timeout=20)
    assert process.returncode == 130
    assert "6 of 8 tasks are done" in errors


def test_again_does_not_send_the_earlier_results(pis):
    pis.files(a="1", b="2")
    words = ("--", "cat {} >> {}.out", ":::")
    pis.result(*words, "a", "b")
    pis.result("--again", *words, "a")
    assert pis.result(*words, "a", "b")["done_before"] == 1
    assert [(pis.desk / name).read_text() for name in ("a.out", "b.out")] == ["1", "2"]


def test_an_unreadable_input_fails_only_its_piece(pis):
    pis.files(a="1")
    (pis.desk / "b").symlink_to("/proc/self/clear_refs")  # even root cannot read it
    result = pis.result("--", "cat {}", ":::", "a", "b", code=1)
    [failure] = result["failed"]
    assert failure["reason"].startswith(f"cannot read {pis.desk / 'b'}: ")
