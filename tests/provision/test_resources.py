"""Each kind of resource: what it finds different, how it says so, and what it does not touch."""

from __future__ import annotations

from dataclasses import replace

import pytest

from picluster.core.model.serialization import to_plain
from picluster.errors import ProvisionError
from picluster.provision.facts import AgentFact, Facts, FileFact
from picluster.provision.plan import Change
from picluster.provision.remote.steps.files import Remove, Write
from picluster.provision.remote.steps.system import WriteStamp
from picluster.provision.resources import AbsentFile, Directory, KernelParameters, LineInFile, Link, Resource, TextFile
from picluster.provision.settings import (
    Clock,
    GroupMembership,
    HostName,
    Locale,
    OldSoftware,
    Packages,
    Software,
    Sysctl,
    TimeZone,
    User,
)
from picluster.provision.steps import Blob
from tests.provision.example_nodes import MATERIAL, NOW_S, a_file

FILE = TextFile("system", "/etc/x.conf", b"colour = green\n", mode=0o640, owner="root:adm")
SECRET = TextFile("agent", "/etc/secret", b"hunter2\n", mode=0o600, secret=True)
LINE = LineInFile("ssh", "/etc/list", "b  two", known_by="b")
WORDS = KernelParameters("system", "/boot/firmware/cmdline.txt", ("x=1", "y"), instead_of="x=")


def only(resource: Resource, facts: Facts) -> Change:
    (change,) = resource.plan_changes(facts)
    return change


def reason(resource: Resource, facts: Facts) -> str:
    """Why something is to be done; empty where nothing is."""
    return " | ".join(change.reason for change in resource.plan_changes(facts))


def with_file(path: str, text: str, mode: int = 0o644, owner: str = "root:root") -> Facts:
    return Facts(files={path: a_file(text, mode, owner)})


def written(change: Change) -> str:
    """What the one file is to say."""
    (content,) = [step.content for step in change.steps if isinstance(step, Write)]
    return content.decode()


@pytest.mark.parametrize(
    ("facts", "why"),
    [
        (Facts(), "missing"),
        (with_file("/etc/x.conf", "colour = red\n", 0o640, "root:adm"), "differs"),
        (with_file("/etc/x.conf", "colour = green\n", 0o644, "root:adm"), "has mode 0644, not 0640"),
        (with_file("/etc/x.conf", "colour = green\n", 0o640), "belongs to root:root, not root:adm"),
        (with_file("/etc/x.conf", "colour = green\n", 0o640, "root:adm"), ""),
        (Facts(files={"/etc/x.conf": FileFact("", 0o755, "root:root")}), "differs"),
    ],
)
def test_a_text_file(facts: Facts, why: str) -> None:
    assert reason(FILE, facts) == why


def test_its_diff_shows_both_sides() -> None:
    diff = only(FILE, with_file("/etc/x.conf", "colour = red\n")).diff
    assert "-colour = red" in diff
    assert "+colour = green" in diff
    assert only(FILE, Facts()).diff.endswith("+colour = green")
    assert only(FILE, with_file("/etc/x.conf", "colour = green\n")).diff == ""


def test_a_secret_is_never_shown() -> None:
    for facts in (Facts(), with_file("/etc/secret", "hunter1\n", 0o600)):
        change = only(SECRET, facts)
        assert change.diff == ""
        assert all(step.secret for step in change.steps)
    assert "hunter" not in repr(SECRET)
    assert SECRET.question.secrets == ("/etc/secret",)
    assert SECRET.question.files == ()


@pytest.mark.parametrize(
    ("before", "after"),
    [("", "b  two\n"), ("a\n", "a\nb  two\n"), ("a", "a\nb  two\n"), ("#b two\nbb\n", "#b two\nbb\nb  two\n")],
)
def test_a_line_joins_the_others(before: str, after: str) -> None:
    assert written(only(LINE, with_file("/etc/list", before))) == after


@pytest.mark.parametrize("there", ["b two\n", "  b\tthree\n", "b\n", "a\nb two # mine"])
def test_a_line_that_is_there_in_another_shape_is_left_alone(there: str) -> None:
    assert not list(LINE.plan_changes(with_file("/etc/list", there)))


def test_a_line_on_top_and_the_rights_of_others() -> None:
    change = only(replace(LINE, at_top=True), with_file("/etc/list", "a\n", 0o640, "root:adm"))
    assert written(change) == "b  two\na\n"
    assert (change.steps[0].mode, change.steps[0].owner) == (0o640, "root:adm")
    mine = replace(LINE, mode=0o600, owner="pi:pi")
    assert reason(mine, with_file("/etc/list", "b\n", 0o644, "pi:pi")) == "has mode 0644, not 0600"
    assert reason(mine, with_file("/etc/list", "b\n", 0o600)) == "belongs to root:root, not pi:pi"


@pytest.mark.parametrize("fact", [FileFact("ab", 0o644, "root:root"), FileFact("ab", 0o644, "root:root", b"\xff\xfe")])
def test_what_cannot_be_read_is_not_edited(fact: FileFact) -> None:
    for resource in (LINE, replace(WORDS, path="/etc/list")):
        with pytest.raises(ProvisionError, match="/etc/list"):
            list(resource.plan_changes(Facts(files={"/etc/list": fact})))


@pytest.mark.parametrize(
    ("before", "after"),
    [("root=1 rootwait\n", "root=1 rootwait x=1 y\n"), ("x=2 y root=1", "y root=1 x=1\n"), ("y", "y x=1\n")],
)
def test_words_join_the_one_line(before: str, after: str) -> None:
    assert written(only(WORDS, with_file(WORDS.path, before))) == after


def test_words_that_are_there_wait_for_a_reboot_or_need_none() -> None:
    there = with_file(WORDS.path, "x=1 root=1 y\n")
    assert not list(WORDS.plan_changes(there))
    waiting = only(replace(WORDS, in_force=False), there)
    assert (waiting.steps, waiting.reboot) == ((), True)
    assert only(replace(WORDS, in_force=False), with_file(WORDS.path, "root=1")).reboot
    assert not only(WORDS, with_file(WORDS.path, "root=1")).reboot


def test_directories_links_and_what_should_not_be() -> None:
    folder = Directory("ssh", "/home/pi/.ssh", 0o700, "pi:pi")
    assert reason(folder, Facts()) == "missing"
    assert reason(folder, Facts(files={folder.path: FileFact("", 0o755, "pi:pi")})) == "has mode 0755, not 0700"
    assert reason(folder, Facts(files={folder.path: FileFact("", 0o700, "pi:pi")})) == ""
    link = Link("agent", "/a", "/b")
    assert [reason(link, Facts(links=links)) for links in ({}, {"/a": "/c"}, {"/a": "/b"})] == [
        "missing",
        "points to /c",
        "",
    ]
    gone = AbsentFile("agent", "/etc/old")
    assert reason(gone, Facts()) == ""
    assert only(gone, with_file("/etc/old", "x\n")).steps[0] == Remove("/etc/old")


@pytest.mark.parametrize(
    ("clock_s", "why"),
    [
        (NOW_S, ""),
        (NOW_S + 59, ""),
        (NOW_S - 59, ""),
        (NOW_S - 61, "is 61 seconds behind"),
        (NOW_S + 7_200, "is 2 hours ahead"),
        (0.0, "is 57 years behind"),
    ],
)
def test_the_clock(clock_s: float, why: str) -> None:
    assert reason(Clock("system", NOW_S), Facts(clock_s=clock_s)) == why


def test_a_clock_that_is_synchronised_knows_better() -> None:
    assert not list(Clock("system", NOW_S).plan_changes(Facts(clock_s=0.0, synchronised=True)))


@pytest.mark.parametrize(
    ("name", "file", "hosts", "why"),
    [
        ("pi1", "pi1\n", "127.0.1.1 pi1\n", ""),
        ("pi1", "pi1\n", "127.0.0.1 localhost\n127.0.1.1\tpi1.home pi1 # mine\n", ""),
        ("raspberrypi", "pi1\n", "127.0.1.1 pi1\n", "is raspberrypi"),
        ("pi1", "raspberrypi\n", "127.0.1.1 pi1\n", "changes at the next boot"),
        ("pi1", "pi1\n", "127.0.1.1 raspberrypi\n", "is not in /etc/hosts, so every sudo does a DNS lookup"),
        ("pi1", "pi1\n", "127.0.1.1\n", "is not in /etc/hosts, so every sudo does a DNS lookup"),
    ],
)
def test_the_host_name_in_all_three_places(name: str, file: str, hosts: str, why: str) -> None:
    facts = Facts(host_name=name, files={"/etc/hostname": a_file(file), "/etc/hosts": a_file(hosts)})
    assert reason(HostName("system", "pi1"), facts) == why


def test_a_new_host_name_warns_of_the_old_one() -> None:
    change = only(HostName("system", "pi1"), Facts(host_name="raspberrypi"))
    assert change.meaning.endswith("so raspberrypi.local stops resolving")


def test_the_time_zone() -> None:
    berlin = TimeZone("system", "Europe/Berlin")
    assert reason(berlin, Facts(time_zone="Europe/Berlin")) == ""
    assert reason(berlin, Facts()) == "is UTC"
    assert reason(TimeZone("system", "UTC"), Facts(time_zone="Etc/UTC")) == ""
    known = with_file(berlin.zone_file, "TZif2")
    assert [step.variant for step in only(berlin, known).steps] == ["MakeLink"]
    older = replace(known, files={**known.files, "/etc/timezone": a_file("Etc/UTC\n")})
    assert [step.variant for step in only(berlin, older).steps] == ["Write", "MakeLink"]
    with pytest.raises(ProvisionError, match="no time zone Europe/Berlin"):
        list(berlin.plan_changes(Facts(packages={"tzdata": "2026"})))
    with pytest.raises(ProvisionError, match='time_zone = "Asia/Kolkata"'):
        list(TimeZone("system", "Asia/Calcutta").plan_changes(Facts(packages={"tzdata": "2026"})))


def test_a_locale_is_made_before_it_is_named() -> None:
    german = Locale("system", "de_DE.UTF-8")
    assert reason(german, Facts(locale="de_DE.UTF-8")) == ""
    facts = replace(with_file("/etc/locale.gen", "# de_DE.UTF-8 UTF-8\n"), locale="en_GB.UTF-8")
    steps = only(german, facts).steps
    assert [step.variant for step in steps] == ["Write", "Run", "Write"]
    assert [to_plain(step).get("path") for step in steps] == ["/etc/locale.gen", None, "/etc/default/locale"]
    newer = replace(facts, links={"/etc/default/locale": "../locale.conf"})
    assert to_plain(only(german, newer).steps[-1])["path"] == "/etc/locale.conf"
    assert [step.variant for step in only(german, with_file("/etc/locale.gen", "de_DE.UTF-8 UTF-8\n")).steps] == [
        "Run",
        "Write",
    ]


def test_all_missing_packages_are_one_change() -> None:
    resource = Packages("packages", ("a", "b", "c"))
    change = only(resource, Facts(packages={"b": "1"}))
    assert (change.what, change.steps[0].names) == ("packages a, c", ("a", "c"))
    assert reason(resource, Facts(packages=dict.fromkeys("abc", "1"))) == ""
    assert only(Packages("packages", ("a",)), Facts()).what == "package a"


def test_a_package_that_was_none_the_last_time_is_tried_again_by_itself() -> None:
    resource = Packages("packages", ("nftables", "htop", "htpo"), wished=("htop", "htpo"))
    assert resource.question.stamps == ("no-such-packages",)
    first, again = resource.plan_changes(Facts(stamps={"no-such-packages": "htpo other"}))
    assert (first.what, first.unmet) == ("packages nftables, htop", "")
    assert first.steps[0].wished == ("htop",)
    assert (again.steps[0].names, again.unmet) == (("htpo",), "htpo: no such package")


def test_a_broken_dpkg_is_repaired_even_where_nothing_is_missing() -> None:
    change = only(Packages("packages", ()), Facts(packages_broken=True))
    assert change.steps[0].names == ()
    assert change.what == "dpkg"


def test_a_setting_of_the_kernel() -> None:
    resource = Sysctl("network", "net.x", "1")
    assert [reason(resource, Facts(sysctls=found)) for found in ({"net.x": "0"}, {"net.x": "1"}, {})] == [
        "is 0, not 1",
        "",
        "",
    ]


def test_a_user() -> None:
    resource = User("agent", "picluster", "/etc/sysusers.d/picluster.conf")
    assert (
        reason(resource, with_file("/etc/passwd", "root:x:0:0::/root:/bin/sh\npicluster2:x:1:1::/:/bin/sh\n")) == "missing"
    )
    assert reason(resource, with_file("/etc/passwd", "picluster:x:996:996::/:/bin/false\n")) == ""


def test_the_login_is_put_into_groups_where_it_is_in_none() -> None:
    resource = GroupMembership("agent", "pi", ("picluster", "systemd-journal"), "/etc/sysusers.d/operator.conf")
    assert reason(resource, Facts()) == "", "there is no such user"
    assert reason(resource, Facts(groups={"pi": ("pi", "picluster")})) == "is not in systemd-journal"
    assert reason(resource, Facts(groups={"pi": ("picluster", "systemd-journal")})) == ""


def test_software_counts_once_it_is_whole_and_linked() -> None:
    new, old = (Software("agent", f"/opt/p-{digit}", "/opt/p", "p", MATERIAL.wheels) for digit in "21")
    assert reason(new, Facts()) == "missing"
    there = Facts(links={"/opt/p": "/opt/p-1"}, files={"/opt/p/bin/p": a_file("#!")})
    assert reason(new, there) == "is a different version"
    assert reason(old, there) == ""
    assert reason(old, replace(there, files={})) == "is incomplete"
    change = only(new, there)
    assert [step.variant for step in change.steps] == ["WriteStamp", "MakeEnvironment", "MakeLink"]
    assert change.steps[1].blobs == MATERIAL.wheels


def installed(before: str, now: str) -> Change:
    """What is to be done where one version is installed, and another is brought."""
    wheel = Blob(b"", f"picluster_toolkit-{now}-py3-none-any.whl")
    there = Facts(links={"/opt/p": "/opt/p-1"}, files={"/opt/p/bin/p": a_file("#!")}, software=before)
    return only(Software("agent", "/opt/p-2", "/opt/p", "p", (wheel,)), there)


@pytest.mark.parametrize(
    ("before", "now", "told", "downgrade"),
    [
        ("0.1.0+src0a1b", "0.2.0+src2c3d", "0.1.0 → 0.2.0", False),
        ("0.2.0+src0a1b", "0.2.0+src2c3d", "is a different build of 0.2.0", False),
        ("0.2.0+src0a1b", "0.1.0+src2c3d", "0.2.0 → 0.1.0: OLDER", True),
        ("0.10.0", "0.9.0", "0.10.0 → 0.9.0: OLDER", True),
        ("0.2", "0.2.0", "0.2 → 0.2.0", False),
        ("home-made", "0.2.0", "home-made → 0.2.0", False),
    ],
)
def test_other_software_is_told_by_its_versions(before: str, now: str, told: str, downgrade: bool) -> None:
    change = installed(before, now)
    assert (change.reason, change.downgrade) == (told, downgrade)


def test_an_agent_that_was_installed_otherwise_tells_its_version() -> None:
    wheel = Blob(b"", "picluster_toolkit-0.1.0-py3-none-any.whl")
    there = Facts(agent=AgentFact("0.2.0", "pi1", "home", 1, ""))
    assert reason(Software("agent", "/opt/p-2", "/opt/p", "p", (wheel,)), there) == "0.2.0 → 0.1.0: OLDER"


def test_old_software_goes_and_that_of_others_stays() -> None:
    resource = OldSoftware("agent", "/opt/p")
    assert reason(resource, Facts()) == ""
    linked = Facts(links={"/opt/p": "/opt/p-2"})
    assert reason(resource, linked) == ""
    listed = replace(linked, stamps={"environments": "/opt/p-1\n/opt/p-2\n/srv/theirs"})
    assert only(resource, listed).steps == (Remove("/opt/p-1"), WriteStamp("environments", "/opt/p-2"))
    new = Software("agent", "/opt/p-3", "/opt/p", "p", MATERIAL.wheels)
    theirs = only(new, Facts(links={"/opt/p": "/srv/theirs"}))
    assert theirs.steps[0].value == "/opt/p-3"
