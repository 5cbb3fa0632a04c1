"""`picluster up` brings services to Pis that boot, with real packages and systemd, and `reset` leaves nothing of them."""

from __future__ import annotations

from tests.machines.cluster.reports import check_nothing_to_do
from tests.machines.provision.test_up import LEFT, changed
from tests.machines.support.fresh import FreshStage, fresh, holding, new, put_cards_in

SERVICES = """
[services.ticks]
unit = "ticks.service"
address = "web"
files = { "/etc/systemd/system/ticks.service" = "ticks/unit", "/usr/local/bin/ticks" = "ticks/run" }
secrets = { "/etc/ticks/password" = "ticks-password" }

[services.old]
unit = "old.service"
address = "web"

[services.copies]
unit = "rsync.service"
address = "web"
packages = ["rsync"]
"""
EVERYWHERE = """
[services.pages]
unit = "pages.service"
run = "everywhere"
watch_s = 1
files = { "/etc/systemd/system/pages.service" = "pages/unit", "/etc/pages.conf" = "pages/conf" }
"""
UNIT = "[Service]\nExecStart={command}\n[Install]\nWantedBy=multi-user.target\n"
TICKS = """#!/bin/sh
trap 'sleep 4; echo >/run/ticks-saved; exit' TERM
while :; do date >>/run/ticks; sleep 1; done
"""
LEFT_BY_PACKAGES = (*LEFT, "/etc/ld.so.cache", "/var/lib/systemd/deb-systemd-helper.*")
PAGES = "/bin/sh -c 'while :; do cat /etc/pages.conf >>/run/pages; sleep 1; done'"


def put(stage: FreshStage, name: str, text: str, mode: int = 0o600) -> None:
    place = stage.desk / name
    place.parent.mkdir(exist_ok=True)
    place.write_text(text)
    place.chmod(mode)


def active(stage: FreshStage, name: str, unit: str) -> str:
    return stage.pi(name).run("systemctl", "is-active", unit, check=False).strip()


def list_runs(stage: FreshStage, unit: str) -> set[str]:
    return {stage.pi(name).run("systemctl", "show", "--value", "--property=InvocationID", unit) for name in stage.names}


def found(stage: FreshStage, *paths: str) -> set[str]:
    """Which of these there are on any Pi."""
    return {path for name in stage.names for path in paths if stage.pi(name).host_path_of(path).exists()}


@fresh(3, powered=False, most_s=480.0)
def test_services_come_stay_under_their_lease_and_go(stage: FreshStage) -> None:
    new(stage)
    put_cards_in(stage, *stage.names)
    put(stage, "ticks/unit", UNIT.format(command="/usr/local/bin/ticks"))
    put(stage, "ticks/run", TICKS, 0o700)
    put(stage, "home.secrets/ticks-password", "only-for-ticks\n")
    put(stage, "pages/unit", UNIT.format(command=PAGES))
    put(stage, "pages/conf", "first\n")
    inventory = stage.desk / "home.toml"
    without = inventory.read_text()
    inventory.write_text(without + EVERYWHERE + SERVICES)
    for name in stage.names:
        # With it rsync's daemon starts when its package is installed.
        stage.pi(name).run("sh", "-c", "echo >/etc/rsyncd.conf")
        stage.pi(name).host_path_of("/etc/systemd/system/old.service").write_text(UNIT.format(command="/bin/sleep 10000"))
        stage.pi(name).run("systemctl", "enable", "--now", "old")
    before = stage.snapshots()

    said = stage.picluster("up", "--yes", "--diff", most_s=180.0).text
    assert "only-for-ticks" not in said
    assert "+ExecCondition=" in said
    stage.world.set_client_running(going=True)
    held = holding(stage)
    once = ("ticks", "rsync", "old")
    stage.until(lambda: all(active(stage, held, unit) == "active" for unit in once), "they run where the address is")
    for name in stage.names:
        assert active(stage, name, "pages") == "active"
        if name != held:
            assert active(stage, name, "old") == "inactive", "it ran before"
            assert active(stage, name, "rsync") == "inactive", "its installation has not started it"
            stage.pi(name).run("systemctl", "start", *once, check=False)
            assert [active(stage, name, unit) for unit in once] == ["inactive"] * 3
    assert stage.pi(held).run("stat", "--format=%a %U", "/etc/ticks/password").split() == ["600", "root"]
    check_nothing_to_do(stage)

    put(stage, "pages/conf", "second\n")
    runs = list_runs(stage, "pages")
    stage.picluster("up", "--yes", "--only", "services")
    assert runs.isdisjoint(list_runs(stage, "pages")), "a unit that cannot reload restarts"
    stage.until(lambda: all("second" in stage.pi(name).run("cat", "/run/pages") for name in stage.names), "all have read it")

    inventory.write_text(without + EVERYWHERE)
    ours = ("/usr/local/bin/ticks", "/etc/ticks", "/etc/systemd/system/ticks.service", "/etc/systemd/system/rsync.service.d")
    assert found(stage, *ours) == set(ours)
    stage.picluster("up", "--yes")
    assert found(stage, *ours) == set()
    assert stage.pi(held).host_path_of("/run/ticks-saved").exists(), "it had the time to stop in order"
    check_nothing_to_do(stage)

    for name in stage.names:
        stage.picluster("reset", name, "--yes", "--force")
    assert changed(stage, before, LEFT_BY_PACKAGES) == {}
    assert {active(stage, name, "pages") for name in stage.names} == {"inactive"}
