"""What goes wrong while nodes are brought up, against real sshd, sudo and apt: the others are done, nobody waits for ever,
and running it again does the rest.

A clock that is off by years cannot be played here, since all Pis share this machine's; tests/provision does that with facts.
"""

from __future__ import annotations

import re

from picluster.lab.booted.stock_system import PASSWORD
from tests.machines.cluster.reports import check_nothing_to_do
from tests.machines.support.fresh import PROMPT, YES, FreshStage, fresh, new, put_cards_in

MEBIBYTE = 1 << 20
BOUNDED_S = 60.0
"""How long `up` may take where a node is silent."""


def prepared(stage: FreshStage, *words: str) -> None:
    """Cards that the controller has made: they let it in, and ask for nothing."""
    new(stage, *words)
    put_cards_in(stage, *stage.names)


def is_done(stage: FreshStage) -> None:
    """All is as it should be, and the address answers."""
    check_nothing_to_do(stage)
    assert stage.host_key_at("10.77.0.100")


def wish(stage: FreshStage, *packages: str) -> None:
    inventory = stage.desk / "home.toml"
    names = ", ".join(f'"{name}"' for name in packages)
    inventory.write_text(re.sub("^(# )?packages = .*$", f"packages = [{names}]", inventory.read_text(), flags=re.MULTILINE))


def the_connection_is_cut_again_and_again_and_each_run_goes_on_from_there(stage: FreshStage) -> None:
    runs = 0
    while True:
        with stage.begun("up", "--yes", "--verbose") as process:
            if stage.says(process, r"pi1: (?!1/)\d+/\d+ "):
                stage.cut_sessions("pi1")
            code = stage.ended(process)
        runs += 1
        if code == 0:
            break
        assert runs < 60
    assert runs > 2, "it was never cut"
    is_done(stage)


@fresh(3, powered=False)
def test_the_controller_is_killed_again_and_again(stage: FreshStage) -> None:
    prepared(stage)
    for step in (1, 5, 9, 14):
        with stage.begun("up", "--yes", "--verbose") as process:
            stage.says(process, rf"pi\d: {step}/\d+ ")
            process.kill()
    stage.picluster("up", "--yes")
    is_done(stage)


@fresh(3, powered=False)
def test_the_cable_is_pulled_and_the_others_are_done(stage: FreshStage) -> None:
    prepared(stage)
    with stage.begun("up", "--yes", "--verbose") as process:
        assert stage.says(process, r"pi2: 3/\d+ ")
        with stage.unplugged("pi2"):
            code = stage.ended(process, BOUNDED_S)
    assert code == 1
    stage.picluster("up", "--yes")
    is_done(stage)


def one_has_no_power_one_says_nothing_and_the_third_is_done(stage: FreshStage) -> None:
    stage.world.cut("pi1")
    with stage.hung_server("pi2"):
        said = stage.picluster("up", "--yes", code=1, most_s=BOUNDED_S).text
    assert "✗ pi1" in said
    assert "✗ pi2" in said
    assert "Traceback" not in said
    assert stage.pi("pi3").run("hostname") == "pi3"
    stage.world.boot_all()


def one_card_is_full_and_another_one_cannot_be_written_to(stage: FreshStage) -> None:
    with stage.full("pi1", MEBIBYTE // 2), stage.read_only("pi2"):
        said = stage.picluster("up", "--yes", code=1).text
    assert re.search(r"✗ pi1.* \d+ MB", said), said
    assert re.search(r"pi2.*read-only", said, re.IGNORECASE), said
    assert re.findall(r"✗ (pi\d)  ", said) == ["pi1", "pi2"], said


@fresh(3, powered=False)
def test_packages_whose_lock_is_taken_and_packages_that_were_left_half_way(stage: FreshStage) -> None:
    prepared(stage)
    wish(stage, "lab-hello")
    broken = stage.pi("pi2")
    broken.run("apt-get", "update")
    broken.run("touch", "/run/lab-fragile-fails")
    assert "lab-fragile" in broken.run("sh", "-c", "apt-get install --yes lab-fragile 2>&1", check=False)
    broken.run("rm", "/run/lab-fragile-fails")
    with stage.begun("up", "--yes") as process:
        with stage.package_lock("pi1"):
            assert stage.says(process, "pi1: .*unattended-upgr"), "it does not say what it waits for"
        assert stage.ended(process) == 0
    assert all(stage.pi(name).run("cat", "/usr/share/lab-hello") == "hello" for name in stage.names)
    assert broken.run("dpkg", "--audit") == ""
    is_done(stage)


def apt_is_cut_half_way_and_repaired_by_the_next_run(stage: FreshStage) -> None:
    wish(stage, "lab-fragile")
    pi = stage.pi("pi1")
    pi.run("touch", "/run/lab-fragile-waits", "/run/lab-fragile-fails")
    with stage.begun("up", "--yes") as process:
        stage.until(lambda: pi.run("pgrep", "-f", "lab-fragile.postinst", check=False), "apt is at it")
        stage.cut_sessions("pi1")
        assert stage.ended(process) == 2
    pi.run("rm", "/run/lab-fragile-waits")
    stage.until(lambda: not pi.run("pgrep", "-x", "apt-get", check=False), "apt has ended")
    assert stage.picluster("up", "--yes", code=2).text.count("lab-fragile") > 0
    pi.run("rm", "/run/lab-fragile-fails")
    stage.picluster("up", "--yes")
    assert pi.run("dpkg", "--audit") == ""
    is_done(stage)


@fresh(1)
def test_passwords_that_are_wrong_or_that_nobody_is_there_to_type(stage: FreshStage) -> None:
    new(stage)
    said = stage.picluster("up", "--yes", answers=[(YES, "n")], code=2).text
    assert re.search("✗ pi1.*SHA256:", said), said
    said = stage.picluster("up", "--yes", answers=[(YES, "y"), *[(PROMPT, "wrong")] * 5], code=2).text
    assert "Traceback" not in said
    assert stage.pi("pi1").run("hostname") == "raspberrypi"
    with stage.begun("up", "--yes") as process:
        assert stage.ended(process) == 2
        assert process.stdout is not None
        said = process.stdout.read()
    assert "✗ pi1" in said
    assert "Traceback" not in said
    stage.picluster("up", "--yes", answers=[(PROMPT, PASSWORD)])


@fresh(3)
def test_two_cards_with_one_host_key(stage: FreshStage) -> None:
    new(stage)
    stage.clone("pi1", "pi2")
    said = stage.picluster("up", "--yes", answers=[(YES, "y")] * 2 + [(PROMPT, PASSWORD)], code=1)
    assert re.search("✗ (pi1.*pi2|pi2.*pi1)", said.text), said.screen
    assert "ssh-keygen -A" in said.text


def two_nodes_have_one_address_and_then_one_name(stage: FreshStage) -> None:
    inventory = stage.desk / "home.toml"
    written = inventory.read_text()
    inventory.write_text(written.replace("10.77.0.12", "10.77.0.11"))
    said = stage.picluster("up", "--yes", code=2).text
    assert re.search(r"nodes\.pi2\.address.*10\.77\.0\.11.*pi1", said), said
    inventory.write_text(written)
    for name in ("pi1", "pi2"):
        stage.pi(name).run("sh", "-ec", "echo pi1 >/etc/hostname; hostname pi1; systemctl restart avahi-daemon")
    stage.picluster("up", "--yes")
    assert [stage.pi(name).run("hostname") for name in stage.names] == list(stage.names)
    is_done(stage)


def two_controllers_work_at_once(stage: FreshStage) -> None:
    wish(stage, "lab-hello")
    with stage.package_lock("pi1"), stage.begun("up", "--yes") as first:
        assert stage.says(first, "pi1: .*unattended-upgr")
        said = stage.picluster("up", "--yes", code=2).text
        assert re.search(r"somebody@\S+ \(picluster up\).* \d\d:\d\d", said), said
        # Another machine knows nothing of this one's lock: the node itself refuses.
        (stage.desk / "home.secrets/lock").unlink()
        said = stage.picluster("up", "--yes", code=2).text
        assert re.search(r"✗ pi1.*somebody@.* \d\d:\d\d", said), said
    stage.picluster("up", "--yes")
    is_done(stage)


@fresh(1, powered=False, most_s=360.0)
def test_runs_on_one_pi_are_cut_off_or_meet_another(stage: FreshStage) -> None:
    prepared(stage)
    the_connection_is_cut_again_and_again_and_each_run_goes_on_from_there(stage)
    apt_is_cut_half_way_and_repaired_by_the_next_run(stage)
    two_controllers_work_at_once(stage)


@fresh(3, powered=False, most_s=360.0)
def test_two_fresh_pis_fail_in_every_way_and_are_set_up_in_the_end(stage: FreshStage) -> None:
    prepared(stage)
    one_has_no_power_one_says_nothing_and_the_third_is_done(stage)
    one_card_is_full_and_another_one_cannot_be_written_to(stage)
    two_nodes_have_one_address_and_then_one_name(stage)
