"""Runs the steps of units. `tests/services/containers` has those with the real Podman."""

import json
import os
import socket
import subprocess
import threading
from contextlib import contextmanager
from functools import partial

import pytest

from picluster.core.model.executor_messages import Task
from picluster.core.model.volume_notes import opening_note_name, parse_opening_note
from picluster.core.requests import answer_request_line
from picluster.core.system.clock import BootClock
from picluster.errors import VolumeError
from picluster.runtime.system.checks import watch_health
from picluster.runtime.system.steps import await_handover
from picluster.services.daemon.start_permits import Permits
from picluster.services.mounted_folders.system.source import SeedSource
from picluster.services.rules.effects import Permit
from picluster.volumes.requests import AdmitFolders, CloseVolume, OpenVolume
from picluster.volumes.system.replicator_socket import read_note
from tests.patience import until

WEB = {"stop_s": 7, "notes_end": True}
TC_LOG = b"\xfe\x23\x05\x74"
AWKWARD = 'a "word", “quoted” \\n \\ $HOME 100% \t-e ä \x01 "error": "x"'
WITHOUT_ROOTS_RIGHTS = "setpriv --bounding-set=-dac_override,-dac_read_search"


@contextmanager
def replicator(script, handle):
    """Answer one request by this function; without one, hang up. Yields the list of requests."""
    requests = []
    path = script.root / "run/picluster-volumes/replicator.sock"

    def record(request):
        requests.append(request)
        return handle()

    def serve():
        with listener.accept()[0] as caller, caller.makefile("rb") as lines:
            line = lines.readline()
            if handle:
                caller.sendall(answer_request_line(line, (OpenVolume, CloseVolume, AdmitFolders), record) + b"\n")

    with socket.create_server(str(path), family=socket.AF_UNIX) as listener:
        listener.settimeout(120)
        thread = threading.Thread(target=serve)
        thread.start()
        yield requests
        thread.join()
    path.unlink()


def refuse():
    raise VolumeError(f"{AWKWARD} 📷 \udcff")


def open_volume(script):
    script.write("run/picluster-executor/leases/web", f"{10**15} 0 web.service\n")
    return script.run_command("admit", "web", "volume=home")


def read_opening_note(script):
    return parse_opening_note(read_note(opening_note_name("home"), script.root / "run/picluster-volumes") or "")


def test_an_unknown_step_fails_its_unit(script):
    result = script.run("of-a-later-release")
    assert (result.returncode, "of-a-later-release" in result.stderr) == (255, True)


def test_a_start_needs_a_permit_that_has_not_ended(script):
    permits = Permits(script.root / "run/picluster-executor/leases")
    assert script.run("check-permit", "home").returncode == 1
    for left_s, code in ((3_600, 0), (-1, 1)):
        end_ns = BootClock().now_ns() + left_s * 10**9
        permits.write(Permit("home", end_ns, end_ns), Task("home", "home.service"))
        assert script.run("check-permit", "home").returncode == code
    for damaged in ("", "\n", "soon\n"):
        script.write("run/picluster-executor/leases/home", damaged)
        assert script.run("check-permit", "home").returncode in (1, 2)


@pytest.mark.parametrize(
    ("on_card", "in_memory", "maintenance", "code"),
    [
        ("1 stopped dns2", "", "", 0),
        ("1 stopped dns", "", "2 off x", 1),
        ("1 stopped dns", "2 started dns", "", 0),
        ("1 stopped dns", "", "2 on x", 0),
    ],
)
def test_a_stopped_service_stays_stopped(script, on_card, in_memory, maintenance, code):
    script.write("var/lib/picluster-orders/service-orders", on_card)
    script.write("run/picluster/service-orders", in_memory)
    script.write("run/picluster/maintenance", maintenance)
    assert script.run("check-orders", "dns").returncode == code


def test_the_executor_sees_a_start_wait_for_its_volume(script):
    with replicator(script, lambda: {"data": f"{read_opening_note(script)[1:]} {AWKWARD}"}) as requests:
        result = open_volume(script)
    assert requests == [OpenVolume("home", "web")]
    assert (result.returncode, result.stderr) == (0, f"home: ('', False) {AWKWARD}\n")
    assert read_opening_note(script) is None


def test_a_refusal_is_noted_until_an_attempt_succeeds(script):
    cause = f"{AWKWARD} 📷 ?"
    before_ns = BootClock().now_ns()
    with replicator(script, refuse):
        assert open_volume(script).returncode == 1
    since_ns, *refusal = read_opening_note(script)
    assert (since_ns >= before_ns, refusal) == (True, [cause, True])
    with replicator(script, lambda: {"data": read_opening_note(script)[1]}):
        assert open_volume(script).stderr == f"home: {cause}\n"
    assert read_opening_note(script) is None


@pytest.mark.parametrize("restarts", [0, 1])
def test_a_start_waits_for_a_replicator_that_starts_or_restarts(script, restarts):
    results = []
    start = threading.Thread(target=lambda: results.append(open_volume(script)))
    start.start()
    until(lambda: read_opening_note(script), "the start waits")
    for _ in range(restarts):
        with replicator(script, None):
            pass
    with replicator(script, dict):
        start.join()
    assert results[0].returncode == 0


@pytest.mark.parametrize(("handle", "code"), [(dict, 0), (refuse, 1)])
def test_a_stop_closes_its_volume(script, handle, code):
    with replicator(script, handle) as requests:
        assert script.run_command("release", "web", "home").returncode == code
    assert requests == [CloseVolume("home", "web")]


def test_python_judges_folders_unless_the_replicator_has_admitted_them(script):
    step = ("check-folders", "web", "a=/srv/a", f"b=/srv/{AWKWARD}")
    script.stand_in("python3", "exit 3")
    with replicator(script, dict) as requests:
        assert script.run(*step).returncode == 0
    assert (requests, script.take_calls()) == ([AdmitFolders("web", f"a=/srv/a\nb=/srv/{AWKWARD}")], [])
    with replicator(script, refuse):
        assert script.run(*step).returncode == 1
    assert script.run(*step).returncode == 1
    script.stand_in("python3")
    assert script.run(*step).returncode == 0


@pytest.mark.needs("root", "unshare")
@pytest.mark.parametrize(("path", "code"), [("nas", 0), ("link", 0), ("nas/../unmounted", 1)])
def test_a_share_counts_although_root_cannot_enter_it(script, path, code):
    (script.root / "nas").mkdir()
    (script.root / "link").symlink_to("nas")
    mount = f'mount -t ramfs -o mode=770 nas "$0" && chown 1000:1000 "$0" && exec {WITHOUT_ROOTS_RIGHTS} "$@"'
    result = script.run(
        "check-shares", script.root / path, prefix=("unshare", "--mount", "sh", "-c", mount, script.root / "nas")
    )
    assert (result.returncode, result.stderr) == (code, "")


@pytest.mark.slow
@pytest.mark.parametrize(("source", "planted"), [("conf", "my \\tconf/name"), ("conf/name", "my \\tconf")])
def test_a_seed_is_planted_once_for_each_archive(script, source, planted):
    volume = script.write("volume/other").parent
    try:
        os.setxattr(volume, "user.test", b"")
    except OSError as error:
        pytest.skip(f"temporary files have no extended attributes: {error}")
    script.stand_in("podman")
    start = partial(
        script.run_command, "start", "web", settings={"seeds": [[volume, "my \\tconf", script.root / "archive"]]}
    )
    assert (start().returncode, (volume / planted).exists()) == (0, False)
    for content in ("first", "second"):
        script.write("conf/name", content)
        archive = SeedSource(script.root / source, read_only=False).pack()
        (script.root / "archive").write_bytes(archive[:4])
        (script.root / "archive.1").write_bytes(archive[4:])
        outcomes = {(start().returncode, (volume / planted).stat().st_ctime_ns) for _ in range(3)}
        assert ((volume / planted).read_text(), [code for code, _ in outcomes]) == (content, [0])


def test_a_restart_calls_podman_twice_and_a_skipped_start_never(script):
    script.stand_in("podman")
    assert script.run_command("clean-up", "web", settings=WEB).returncode == 0
    assert script.run_command("start", "web", settings=WEB).returncode == 0
    health = script.write("run/picluster-health.web")
    assert script.run_command("stop", "web", settings=WEB, MAINPID="known").returncode == 0
    assert script.run_command("clean-up", "web", settings=WEB).returncode == 0
    assert script.take_calls()[1:] == ["podman rm --force --ignore --time=7 web"]
    assert (health.exists(), (script.root / "run/picluster-notes").exists()) == (False, False)


def test_a_container_that_cannot_be_removed_is_stopped(script):
    script.stand_in("podman", '[ "$1" != rm ]')
    assert script.run_command("stop", "web", settings=WEB, MAINPID="known").returncode == 0
    script.run_command("clean-up", "web", settings=WEB)
    assert script.take_calls()[1:] == ["podman stop --ignore --time=7 web", "podman rm --force --ignore --time=0 web"]
    assert (script.root / "run/picluster-container.web").exists(), "the next start removes it"


def test_the_exit_code_of_a_container_that_has_ended_by_itself_is_noted(script):
    script.stand_in("podman", "echo 3")
    mark = script.write("run/picluster-container.web")
    script.run_command("stop", "web", settings=WEB, MAINPID="")
    script.run_command("clean-up", "web", settings=WEB, INVOCATION_ID="abc")
    assert ((script.root / "run/picluster-notes/web.end/note").read_text(), mark.exists()) == ("abc 3\n", False)


@pytest.mark.parametrize(
    ("status", "mark", "note"), [("3", "", "abc 3\n"), ("KILL", "", "abc 137\n"), ("143", "stopped", "")]
)
def test_a_container_that_systemd_restarts_has_the_exit_code_of_its_monitor(script, status, mark, note):
    script.stand_in("podman")
    script.write("run/picluster-container.web", mark)
    script.run_command("clean-up", "web", settings={"stop_s": 7}, INVOCATION_ID="abc", EXIT_STATUS=status)
    assert "".join(file.read_text() for file in script.root.glob("run/picluster-notes/web.end/note")) == note


@pytest.mark.parametrize("indent", [None, 2])
def test_a_check_gets_the_process_of_its_container_with_other_words(script, indent):
    process = {"terminal": True, "env": ['A="args":["}"]', AWKWARD], "args": ['"]', "\\"], "user": {"uid": 5}, "cwd": "/{"}
    bundle = script.write("abc/userdata/config.json", json.dumps({"process": process, "root": {}}, indent=indent)).parent
    script.stand_in("crun", f"cat >{bundle}/process")
    words = ["-e", AWKWARD, "", "two\nlines\n"]
    as_conmon = ("sh", "-c", 'shift; "$@"; exit', "-b", bundle)
    await_ready = script.write_caller("checks", "not await_ready(parent, 60, arguments, Supervisor())")
    subprocess.run([*as_conmon, await_ready, *words], check=True, timeout=120)
    assert json.loads((bundle / "process").read_bytes()) == process | {"terminal": False, "args": words}
    assert script.take_calls() == ["crun exec --process=/dev/stdin abc"]


def test_an_image_without_a_check_is_healthy(script):
    watch_health(0, str(script.root / "health"), 5, 5, ())
    assert (script.root / "health").read_text() == ""


@pytest.mark.needs("root", "unshare")
@pytest.mark.parametrize(("options", "calls"), [("size=9m", 0), ("size=7m", 1), ("size=9m,nr_inodes=99", 1)])
def test_room_is_made_only_on_a_full_card(script, options, calls):
    (store := script.root / "var/lib/containers").mkdir(parents=True)
    script.stand_in("python3")
    on_card = ("unshare", "--mount", "sh", "-c", f'mount -t tmpfs -o {options} card "$0" && exec "$@"', store)
    assert script.run_command("clean-up", "web", prefix=on_card).returncode == 0
    assert [call.split()[-1] for call in script.take_calls()] == ["container-web.service"] * calls


def test_a_copy_gets_its_runtime_folders(script):
    assert script.run("make-folders", os.getuid(), script.root / "a/b c").returncode == 0
    assert (script.root / "a/b c").is_dir()


@pytest.mark.slow
def test_a_drain_lasts_while_connections_are_open(script):
    script.stand_in("ss", f"mkdir -v {script.root}/asked 2>/dev/null")
    assert script.run("drain", "wiki", 80, 81).returncode == 0
    question = "ss -Htn state established sport = :80 or sport = :81"
    assert script.take_calls() == [question, question]
    assert (script.root / "run/picluster-drain/wiki").exists()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("system", "agent", "pauses"), [("running", "active", 0), ("stopping", "inactive", 0), ("stopping", "deactivating", 200)]
)
def test_the_reverse_proxy_waits_for_the_agent_in_a_shutdown(script, monkeypatch, system, agent, pauses):
    monkeypatch.setenv("PATH", str(script.root / "opt/picluster/bin"))
    slept = []
    script.stand_in("systemctl", f'[ "$1" = show ] && echo ActiveState={agent} || echo {system}')
    assert (await_handover(slept.append), slept) == (0, [0.1] * pauses)


def run_network_hook(script, annotations, capabilities=(), before="", after=""):
    """Return its output and that of the shell line `after`. It runs in a network of its own, after the line `before`."""
    configuration = {
        "process": {"env": ['"picluster.internal":"'], "capabilities": {"bounding": ["CAP_KILL", *capabilities]}},
        "annotations": annotations,
        "linux": {"namespaces": [{"type": "pid"}, {"type": "network", "path": "/proc/self/ns/net"}]},
    }
    file = script.write("config.json", json.dumps(configuration, separators=(",", ":")))
    script.stand_in("logger")
    script.stand_in("dnsmasq")
    hook = script.write_caller("hook", 'run_hook("network", name="web")')
    command = ["unshare", "--net", "sh", "-ec", f'{before}\n"$@" <"$0"\n{after}', file, hook]
    result = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert result.stdout.startswith(file.read_text()), script.take_calls()
    return result.stdout


@pytest.mark.needs("root", "unshare", "nft")
@pytest.mark.parametrize(("upstream", "servers"), [("", "192.0.2.1"), ("192.0.2.9 192.0.2.8", "192.0.2.9 192.0.2.8")])
def test_the_name_server_forwards_to_the_servers_of_the_container_or_the_node(script, upstream, servers):
    script.write("etc/resolv.conf", "nameserver 192.0.2.1\n")
    run_network_hook(script, {"picluster.upstream": upstream})
    options = script.take_calls()[0].split()
    assert [word.removeprefix("--server=") for word in options if word.startswith("--server=")] == servers.split()


@pytest.mark.needs("root", "unshare", "nft", "ip")
@pytest.mark.parametrize(
    ("annotations", "capabilities", "peers"),
    [({}, (), "10.88.0.1, 10.88.1.2"), ({"picluster.internal": ""}, ("CAP_NET_ADMIN",), "10.88.1.2, 127.0.0.1")],
)
def test_a_container_reaches_only_its_peers_and_only_under_its_own_address(script, annotations, capabilities, peers):
    names = {"picluster.names": "db:10.88.1.2 db.net:10.88.1.2 host:10.88.0.1 nas:192.0.2.1"}
    link = "ip link add eth0 type veth; ip address add 10.88.1.3/16 dev eth0"
    rules = run_network_hook(script, names | annotations, capabilities, link, "nft list ruleset")
    assert rules.count(f"addr {{ {peers} }} accept") == 2
    assert ("arp saddr ip != 10.88.1.3 drop" in rules) is not bool(capabilities)


@pytest.mark.needs("root", "unshare", "nft", "ip")
def test_a_container_may_answer_itself_through_the_bridge(script):
    lines = []
    for bridge, port in (("podman0", "veth1"), ("docker0", "veth2")):
        script.write(f"sys/class/net/{bridge}/brif/{port}/hairpin_mode", "0\n")
        lines += [f"ip link add {bridge} type bridge", f"ip link add {port} master {bridge} type veth peer to-{port}"]
    listing = run_network_hook(script, {}, (), "\n".join(lines), "echo; ip -details -oneline link").splitlines()
    assert [line.split()[1].partition("@")[0] for line in listing if " hairpin on " in line] == ["veth1"]


def test_python_prepares_a_start_only_while_an_update_is_open(script):
    script.stand_in("python3", "exit 1")
    assert (script.run("prepare-update", "web.service").returncode, script.take_calls()) == (0, [])
    marker = script.write("var/lib/picluster/updates/web.service.open", "wiki\n")
    assert script.run("prepare-update", "web.service").returncode == 1
    assert script.take_calls() == ["python3 -m picluster.services.updates.system.program prepare wiki web.service"]
    marker.write_text("")
    assert script.run("prepare-update", "web.service").returncode == 255


@pytest.mark.parametrize("folder", [".", "data", "databases"])
@pytest.mark.parametrize(
    ("beginning", "size", "new_size"), [(TC_LOG, 24_576, 98_304), (TC_LOG, 98_304, 98_304), (b"text", 100, 100)]
)
def test_only_a_commit_log_for_small_pages_is_lengthened(script, folder, beginning, size, new_size):
    log = script.write(f"srv/db/{folder}/tc.log")
    log.write_bytes(beginning.ljust(size, b"x"))
    script.stand_in("podman")
    result = script.run_command("start", "db", settings={"created_folders": [f"{script.root}/srv/./db"]})
    assert (result.stderr, log.read_bytes()) == ("", beginning.ljust(size, b"x").ljust(new_size, b"\0"))
