"""The host's name, settings of the kernel, stamps, commands and the accounts that they make; and what units are told."""

from __future__ import annotations

from pathlib import Path

import pytest

from picluster.provision.remote.apply import change_node
from picluster.provision.remote.commands import Commands
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.lock import IMMUTABLE
from picluster.provision.remote.node import STATE
from picluster.provision.remote.steps.files import Write
from picluster.provision.remote.steps.system import Run, SetHostName, SetSysctl, WriteStamp
from picluster.provision.remote.steps.units import ChangeUnit, RefreshUnit
from tests.provision.remote.stage import OWN, Pretended

HOSTS = "127.0.0.1 localhost\n{}::1 localhost ip6-localhost\n"


def test_the_name_changes_everywhere_at_once(node: Pretended) -> None:
    assert node.do(SetHostName("pi1"), SetHostName("pi1")) == [True, False]
    assert node.at("/etc/hostname").read_text() == "pi1\n"
    assert node.at("/etc/hosts").read_text() == "127.0.0.1\tlocalhost\n127.0.1.1\tpi1\n"
    assert node.at("/proc/sys/kernel/hostname").read_text() == "pi1\n"


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("127.0.1.1 old.example old\n", "127.0.1.1\tpi1\n"),
        ("127.0.1.1 pi1.example pi1\n", "127.0.1.1 pi1.example pi1\n"),
        ("127.0.1.1 one\n127.0.1.1 two\n", "127.0.1.1\tpi1\n"),
        ("", "127.0.1.1\tpi1\n"),
        ("# 127.0.1.1 not this\n", "127.0.1.1\tpi1\n# 127.0.1.1 not this\n"),
    ],
)
def test_other_lines_of_the_hosts_file_stay(node: Pretended, before: str, after: str) -> None:
    node.put("/etc/hosts", HOSTS.format(before))
    node.do(SetHostName("pi1"))
    assert node.at("/etc/hosts").read_text() == HOSTS.format(after)


def test_a_node_without_a_hosts_file_gets_one(node: Pretended) -> None:
    node.at("/etc/hosts").unlink()
    node.do(SetHostName("pi1"))
    assert node.at("/etc/hosts").read_text() == "127.0.1.1\tpi1\n"


def test_settings_of_the_kernel(node: Pretended) -> None:
    node.put("/proc/sys/net/ipv4/conf/eth0.5/arp_ignore", "0\n")
    node.put("/proc/sys/net/ipv4/tcp_rmem", "4096\t131072\t6291456\n")
    ignore = SetSysctl("net.ipv4.conf.eth0/5.arp_ignore", "1")
    assert node.do(ignore, ignore, SetSysctl("net.ipv4.tcp_rmem", "4096 131072 6291456")) == [True, False, False]
    assert node.at("/proc/sys/net/ipv4/conf/eth0.5/arp_ignore").read_text() == "1\n"
    with pytest.raises(Failure, match=r"no setting net\.ipv4\.nothing"):
        node.do(SetSysctl("net.ipv4.nothing", "1"))


def test_stamps(node: Pretended) -> None:
    assert node.do(WriteStamp("agent", "1"), WriteStamp("agent", "1"), WriteStamp("agent", "2")) == [True, False, True]
    assert node.at(f"{STATE}/stamps/agent").read_text() == "2"
    with pytest.raises(Failure, match="not a valid stamp name"):
        node.do(WriteStamp("../agent", "1"))


def test_a_command_says_what_it_says_and_how_it_ended(node: Pretended) -> None:
    node.play("greet", "import sys\nprint('hello', *sys.argv[1:])\nsys.exit(len(sys.argv) - 2)")
    assert node.do(Run("greet", "$HOME; you")) == [True]
    assert node.said == ["hello $HOME; you"]
    with pytest.raises(Failure, match=r"greet a b failed \(exit code 1\)\. Last output: hello a b"):
        node.do(Run("greet", "a", "b"))
    with pytest.raises(Failure, match="nothing-here cannot be run"):
        node.do(Run("nothing-here"))


def test_a_command_that_hangs_is_ended_with_all_that_it_started(node: Pretended, tmp_path: Path) -> None:
    node.play("hang", "import subprocess\nprint('begun', flush=True)\nsubprocess.run(['sleep', '1000'])")
    with pytest.raises(Failure, match=r"timed out after 0\.5 s"):
        Commands(str(node.programs)).run("hang", most_s=0.5)
    assert Commands(str(tmp_path)).ask("hang") is None


def test_a_unit_is_enabled_and_started_once(node: Pretended) -> None:
    node.unit("app.service")
    step = ChangeUnit("app.service", enabled=True, state="started")
    assert node.do(step, step) == [True, False]
    assert node.log == ["systemctl enable app.service", "systemctl start app.service", "systemctl daemon-reload"]


@pytest.mark.parametrize(
    ("active", "state", "told"),
    [
        ("active", "restarted", ["restart"]),
        ("inactive", "restarted", ["restart"]),
        ("active", "reloaded", ["reload-or-restart"]),
        ("inactive", "reloaded", []),
        ("activating", "started", ["restart"]),
        ("deactivating", "started", ["restart"]),
        ("activating", "stopped", ["stop"]),
        ("failed", "stopped", []),
        ("active", "", []),
    ],
)
def test_what_a_unit_is_told(node: Pretended, active: str, state: str, told: list[str]) -> None:
    node.unit("app.service", enabled="static", active=active)
    node.do(ChangeUnit("app.service", enabled=True, state=state))
    assert node.log == [f"systemctl {verb} app.service" for verb in told]


def test_systemd_reads_its_files_again_once_they_have_changed(node: Pretended) -> None:
    node.unit("app.service", active="active")
    drop_in = Write("/etc/systemd/system/app.service.d/ours.conf", b"[Service]\n", owner=OWN)
    node.do(drop_in, ChangeUnit("app.service", state="restarted"), ChangeUnit("app.service", state="restarted"))
    assert node.log == ["systemctl daemon-reload", *["systemctl restart app.service"] * 2]
    node.unit("app.service", active="active", stale=True)
    assert node.do(ChangeUnit("app.service")) == [True]
    assert node.log[3:] == ["systemctl daemon-reload"]


def test_new_units_of_picluster_share_one_reload_and_changed_ones_do_not(node: Pretended) -> None:
    names = ("picluster.service", "picluster-volumes.service")

    def steps(text):
        for name in names:
            yield from (Write(f"/etc/systemd/system/{name}", text, owner=OWN), ChangeUnit(name, state="restarted"))

    for name in names:
        node.unit(name)
    first, second = (f"systemctl restart {name}" for name in names)
    node.do(*steps(b"[Service]\n"))
    assert node.log == [first, second, "systemctl daemon-reload"]
    node.do(*steps(b"[Service]\nNice=1\n"))
    assert node.log[3:] == ["systemctl daemon-reload", first, "systemctl daemon-reload", second]


@pytest.mark.parametrize(
    ("active", "state", "told"),
    [
        ("active", "restarted", ["restart"]),
        ("activating", "restarted", ["restart"]),
        ("active", "stopped", ["stop"]),
        ("active", "reloaded", ["reload-or-restart"]),
        ("active", "", []),
        ("inactive", "restarted", []),
        ("failed", "reloaded", []),
    ],
)
def test_a_unit_that_others_start_is_never_started(node: Pretended, active: str, state: str, told: list[str]) -> None:
    node.unit("app.service", active=active)
    node.do(RefreshUnit("app.service", state))
    assert node.log == [f"systemctl {verb} app.service" for verb in told]


def test_a_unit_that_is_to_be_started_later_has_to_be_there(node: Pretended) -> None:
    with pytest.raises(Failure, match=r"cannot load the unit app\.service .*not-found"):
        node.do(RefreshUnit("app.service"))


def test_why_a_unit_does_not_start_is_told_by_its_journal(node: Pretended) -> None:
    node.unit("app.service")
    (node.home / "refuses").touch()
    node.play("journalctl", "print('line 7: no such key')")
    with pytest.raises(Failure, match=r"Job for app\.service failed.*Last journal lines: line 7: no such key"):
        node.do(ChangeUnit("app.service", state="started"))


def test_accounts_are_noted_before_they_are_made(node: Pretended) -> None:
    node.put("/etc/sysusers.d/app.conf", "# comment\nu! app - 'the app' /run/app\nm pi gpio\n")
    node.play("systemd-sysusers", "import sys\nsys.exit(1)")
    with pytest.raises(Failure, match="systemd-sysusers"):
        node.do(Run("systemd-sysusers", "/etc/sysusers.d/app.conf"))
    entries = [(entry["kind"], entry["name"]) for entry in node.work().manifest.entries]
    assert ("user", "app") in entries
    assert ("group", "app") in entries
    assert ("path", "/etc/passwd-") in entries
    assert not any(kind == "member" for kind, _ in entries), "pi is in gpio already"


def test_a_replicator_that_confirms_no_reload_is_restarted(node: Pretended) -> None:
    name = "picluster-volumes.service"
    node.unit(name, active="active")
    node.do(Write(f"/etc/systemd/system/{name}", b"[Service]\n", owner=OWN), ChangeUnit(name, state="reloaded"))
    assert f"systemctl try-restart {name}" in node.log


def test_only_steps_that_may_write_into_a_volume_lift_the_guard_of_its_folder(node: Pretended) -> None:
    note = node.at(f"{IMMUTABLE}/diary")
    note.parent.mkdir(parents=True)
    note.touch()

    def apply(*steps):
        change_node(node.node(), "me", steps, ())

    apply(WriteStamp("diary", "1"), Write("/etc/diary.conf", b"", owner=OWN))
    assert note.exists()
    apply(Write("/srv/diary/settings", b"", owner=OWN))
    assert not note.exists()
