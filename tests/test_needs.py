"""Tests whose program is missing are left out and counted; installing programs leaves no daemon behind."""

import os
import subprocess

import pytest

from tests import needs, programs


def test_the_reason_names_root_and_the_packages(monkeypatch):
    monkeypatch.setattr(programs, "is_there", lambda name: name == "git")
    monkeypatch.setattr(os, "geteuid", lambda: 1_000)
    assert needs.lack("git") == ""
    reasons = [needs.lack("git", "root"), needs.lack("root", "btrfs"), needs.lack("sshd"), "no VLANs"]
    assert needs.closing_line([*reasons, needs.NO_HISTORY], has_apt=True) == (
        "Tests left out: 2 for missing programs (sudo make programs, which starts no daemon), 1 for lack of root (sudo make "
        "test-all), 1 for lack of history (a whole git clone), 1 that this machine cannot run (ARGS=-rs says why)"
    )
    assert "(on Debian: apt install btrfs-progs openssh-server)" in needs.closing_line(reasons, has_apt=False)


def test_a_run_without_skips_names_the_long_tests_if_it_has_left_them_out():
    assert needs.closing_line([], has_apt=True) == ""
    assert "(make test-all scenarios; sudo make machines)" in needs.closing_line([], has_apt=True, without_long=True)


def test_a_program_has_to_be_in_the_list():
    with pytest.raises(LookupError, match="Add it, with its Debian package"):
        needs.lack("frobnicate")


@pytest.mark.parametrize("own", [None, "#!/bin/sh\nexit 7\n"])
def test_starts_are_refused_only_to_our_apt_and_only_meanwhile(tmp_path, own):
    policy = tmp_path / "policy-rc.d"
    if own:
        policy.write_text(own)
        policy.chmod(0o755)
    with programs.starts_refused(policy):
        assert subprocess.run([policy], env={programs.MARK: "1"}, check=False).returncode == 101
        assert subprocess.run([policy], env={}, check=False).returncode == (7 if own else 0)
    assert [path.read_text() for path in tmp_path.iterdir()] == ([own] if own else [])


def test_only_what_the_installation_has_enabled_is_disabled(tmp_path):
    wants, level = tmp_path / "systemd/system/multi-user.target.wants", tmp_path / "rc2.d"
    wants.mkdir(parents=True)
    level.mkdir()
    (wants / "own.service").symlink_to("/lib/systemd/system/own.service")
    with programs.nothing_enabled(tmp_path):
        (wants / "smbd.service").symlink_to("/lib/systemd/system/smbd.service")
        (level / "S01smbd").symlink_to("../init.d/smbd")
    assert [path.name for path in (*wants.iterdir(), *level.iterdir())] == ["own.service", "K01smbd"]
