"""The program that gives all Pi-holes the newest settings: three of it on real sockets, each with a stand-in for Pi-hole."""

import subprocess
import sys
import threading
import time
import tomllib
from contextlib import ExitStack
from functools import partial

import pytest

from picluster.service_recipes import pihole_sync
from picluster.service_recipes.pihole_api import Pihole, RefusedError
from picluster.service_recipes.pihole_peers import Server, ask_holder, holds
from picluster.service_recipes.pihole_sync import EVERY_S, Sync
from tests.apps.recipes.ftl import PASSWORD, Ftl, tables_in
from tests.apps.recipes.test_renewal import PIHOLE, home_in

pytestmark = pytest.mark.slow

KEY = b"the cluster's key"
NAS, DENIED, LIST = ["192.0.2.9 nas.lan"], [("bad.example.org", 0)], "https://example.org/second"
WEEK_S = 7 * 86_400


class Pi:
    def __init__(self, name, house, folder):
        self.folder, self.log, self.problem = folder / name, [], ""
        self.folder.mkdir()
        self.ftl = house.serving(Ftl(name, lambda: house.now_s))
        self.server = house.serving(Server(("127.0.0.1", 0), KEY, self.answer))
        self.boot()

    def answer(self, message):
        return self.sync.answer(message)

    def boot(self):
        self.ftl.until_s = None
        self.sync = Sync(Pihole(self.ftl.server_port, PASSWORD), self.folder, self.log.append)


class House:
    def __init__(self, stack, folder):
        self._stack, self.now_s = stack, 1_800_000_000.0
        self.pis = [Pi(name, self, folder) for name in ("pi1", "pi2", "pi3")]
        self.rounds(*self.pis)

    def serving(self, server):
        self._stack.enter_context(server)
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        self._stack.callback(server.shutdown)
        return server

    def rounds(self, holder, *others, count=4):
        """The other Pis have no power."""
        for _ in range(count):
            self.now_s += EVERY_S
            for pi in (holder, *others):
                ask = None if pi is holder else partial(ask_holder, holder.server.server_address, KEY)
                pi.problem = pi.sync.round(ask, self.now_s)
                if pi.sync.download and pi.ftl.may_end_download.is_set():
                    pi.sync.download.join()

    def all_have(self, domains, hosts):
        return all((pi.ftl.tables["domainlist"], pi.ftl.config["dns.hosts"]) == (domains, hosts) for pi in self.pis)


@pytest.fixture
def house(tmp_path):
    with ExitStack() as stack:
        yield House(stack, tmp_path)


def change(pi, domains=DENIED, hosts=NAS):
    pi.ftl.tables["domainlist"], pi.ftl.config["dns.hosts"] = domains, hosts


def test_changes_of_the_holder_reach_the_others_with_one_restart(house):
    pi1, pi2, pi3 = house.pis
    change(pi1)
    page = {"webserver.api.app_pwhash": "$BALLOON", "webserver.interface.theme": "lcars"}
    pi1.ftl.config |= page
    pi2.ftl.tables["client"] = [(7,)]
    house.rounds(pi1, pi2, pi3)
    assert house.all_have(DENIED, NAS)
    assert pi2.ftl.tables == pi1.ftl.tables
    assert pi2.ftl.config == {**pi1.ftl.config, "dns.upstreams": ["pi2"], "webserver.api.pwhash": "salted by pi2"}
    assert [(pi.ftl.restarts, len(pi.ftl.sessions), pi.problem) for pi in house.pis] == [(0, 1, ""), (1, 1, ""), (1, 1, "")]
    [kept] = pi2.folder.glob("before-*.zip")
    assert tables_in(kept.read_bytes())["client"] == [(7,)]


def test_a_round_without_changes_writes_nothing(house):
    files = [pi.folder / "versions.json" for pi in house.pis]
    before = [file.stat().st_ino for file in files]
    house.rounds(*house.pis, count=1)
    assert [file.stat().st_ino for file in files] == before


def test_an_idle_hour_exports_nothing_and_a_change_once(house):
    pi1, *_ = house.pis
    before = [pi.ftl.exports for pi in house.pis]
    for _ in range(20):
        house.now_s += 180 - EVERY_S
        house.rounds(*house.pis, count=1)
    assert [pi.ftl.exports for pi in house.pis] == before
    pi1.ftl.tables["client_by_group"] = [(1,)]
    house.rounds(*house.pis)
    assert ([pi.ftl.tables["client_by_group"] for pi in house.pis], pi1.ftl.exports) == ([[(1,)]] * 3, before[0] + 1)


@pytest.mark.parametrize("past", ["nothing", "unseen change", "new card", "emptied volume", "damaged record"])
def test_a_pi_that_was_off_and_boots_first_gets_the_newest_settings(house, past):
    pi1, pi2, pi3 = house.pis
    change(pi1, [("first.example.org", 0)], ["192.0.2.8 first.lan"])
    house.rounds(pi1, pi2, pi3)
    change(pi2)
    house.rounds(pi2, pi3)
    house.now_s += WEEK_S
    if past == "unseen change":
        change(pi1, [("last.example.org", 0)], ["192.0.2.8 last.lan"])
    if past in ("new card", "emptied volume"):
        pi1.ftl.empty_volume()
    if past in ("new card", "damaged record"):
        (pi1.folder / "versions.json").write_text("{")
    for pi in house.pis:
        pi.boot()
    house.rounds(pi1)
    house.rounds(pi1, pi2, pi3)
    assert house.all_have(DENIED, NAS)


def test_a_change_while_the_sync_was_stopped_is_not_undone(house):
    pi1, pi2, pi3 = house.pis
    change(pi1)
    pi1.boot()
    house.rounds(pi1, pi2, pi3)
    assert house.all_have(DENIED, NAS)
    change(pi1, [], [])
    house.rounds(pi1, pi2, pi3)
    assert house.all_have([], [])


def test_a_write_that_a_power_cut_has_undone_does_not_spread(house):
    pi1, pi2, pi3 = house.pis
    old = [("old.example.org", 0)], ["192.0.2.8 old.lan"]
    for settings in (old, (DENIED, NAS)):
        change(pi1, *settings)
        house.rounds(pi1, pi2, pi3)
    change(pi2, *old)
    pi2.boot()
    house.rounds(pi2, pi1, pi3)
    assert house.all_have(DENIED, NAS)


def test_changes_on_both_sides_are_joined_and_a_lost_one_is_told_and_kept(house):
    pi1, pi2, _ = house.pis
    change(pi2)
    house.rounds(pi2)
    later = [("later.example.org", 0)]
    pi1.ftl.tables["domainlist"] = later
    house.rounds(pi1)
    house.rounds(*house.pis)
    assert house.all_have(later, NAS)
    [kept] = pi2.folder.glob("replaced-*.zip")
    assert tables_in(kept.read_bytes())["domainlist"] == DENIED
    assert [str(kept) in pi.problem for pi in house.pis] == [False, True, False]
    house.now_s += pihole_sync.CONFLICT_SHOWN_S
    house.rounds(*house.pis, count=1)
    assert not pi2.problem


@pytest.mark.parametrize("event", ["takeover", "restart", "power cut of all"])
def test_blocking_that_was_disabled_for_five_minutes_comes_back(house, event):
    pi1, pi2, pi3 = powered = house.pis
    pi1.ftl.set_blocking(False, 300)
    house.rounds(*powered)
    if event == "takeover":
        powered = pi2, pi3
    if event == "restart":
        pi1.ftl.restart()
    for pi in powered if event == "power cut of all" else ():
        pi.boot()
    house.rounds(*powered, count=20)
    assert not any(pi.ftl.is_blocking for pi in powered)
    house.now_s += 70
    assert all(pi.ftl.is_blocking for pi in powered)
    pi1.boot()
    house.rounds(pi1, pi2, pi3)
    assert all(pi.ftl.is_blocking for pi in house.pis)


def test_blocking_that_was_disabled_without_a_timer_stays_off_until_it_is_enabled(house):
    for is_on in (False, True):
        house.pis[0].ftl.set_blocking(is_on)
        house.rounds(*house.pis)
        house.now_s += WEEK_S
        house.rounds(*house.pis)
        assert [pi.ftl.is_blocking for pi in house.pis] == [is_on, is_on, is_on]


def test_a_list_that_failed_is_tried_again_ever_more_rarely(house):
    pi1, pi2, pi3 = house.pis
    pi1.ftl.tables["adlist"].append((LIST, 1, "", 1))
    pi3.ftl.unreachable_lists.add(LIST)
    house.rounds(*house.pis, count=20)
    assert (LIST in pi2.ftl.downloaded, pi2.ftl.downloads, pi3.ftl.downloads) == (True, 1, 2)
    assert "downloaded the lists" not in pi3.log
    change(pi1)  # its import hides the failure
    house.rounds(*house.pis)
    pi3.ftl.unreachable_lists.clear()
    pi3.boot()
    house.rounds(*house.pis)
    assert LIST in pi3.ftl.downloaded
    assert pi3.log[-1] == "downloaded the lists"


def test_changes_during_a_download_arrive_and_are_not_put_back(house):
    pi1, pi2, pi3 = house.pis
    pi1.ftl.tables["adlist"].append((LIST, 1, "", 4))
    pi1.ftl.may_end_download.clear()
    pi2.ftl.may_end_download.clear()
    house.rounds(pi1, pi2, pi3)
    assert pi1.ftl.has_begun_download.wait(60)
    assert pi2.ftl.has_begun_download.wait(60)
    change(pi1)
    house.rounds(pi1, pi2, pi3)
    assert pi2.ftl.config["dns.hosts"] == NAS
    for pi in (pi1, pi2):
        pi.ftl.may_end_download.set()
        pi.sync.download.join()
    house.rounds(pi1, pi2, pi3)
    assert house.all_have(DENIED, NAS)


def test_an_imported_range_says_that_dhcp_is_off_until_the_cluster_serves_it(house):
    pi1, pi2, _ = house.pis
    pi1.ftl.config |= {"dhcp.start": "192.0.2.100", "dhcp.hosts": ["00:11:22:33:44:55,192.0.2.20"]}
    house.rounds(*house.pis)
    assert "picluster services add dhcp" in pi1.problem
    assert pi2.ftl.config["dhcp.hosts"] == pi1.ftl.config["dhcp.hosts"]
    pi1.ftl.other_files.append("etc/dnsmasq.d/picluster-dhcp.conf")
    pi1.ftl.restart()  # a container sees the files of its start
    house.rounds(*house.pis, count=1)
    assert not pi1.problem


def test_only_a_pi_with_the_key_is_answered(house):
    with pytest.raises(RefusedError, match="another pihole-sync-key"):
        ask_holder(house.pis[0].server.server_address, b"another", {"ranks": {"tables": [0, ""]}, "versions": {}})


def test_a_refused_login_is_reported_without_the_password(house):
    with pytest.raises(RefusedError, match="services password pihole") as refusal:
        Pihole(house.pis[0].ftl.server_port, "another one").keys()
    assert "another one" not in str(refusal.value)


def test_only_an_own_address_counts_as_held():
    """The kernel sends to 127.0.0.2 from 127.0.0.1, as to an address of another Pi."""
    assert (holds("127.0.0.1"), holds("127.0.0.2")) == (True, False)


def test_the_program_runs_with_only_the_files_that_the_recipe_installs(house, tmp_path):
    home, root = home_in(tmp_path / "home", "pihole", *PIHOLE), tmp_path / "root"
    for path, source in tomllib.loads(home.read_text())["services"]["pihole-sync"]["files"].items():
        installed = root / path.lstrip("/")
        installed.parent.mkdir(parents=True, exist_ok=True)
        installed.write_bytes((home.parent / source).read_bytes())
    (root / "key").write_bytes(KEY)
    (root / "password").write_text(PASSWORD)
    folders = {f"{kind}_DIRECTORY": str(root) for kind in ("CREDENTIALS", "RUNTIME", "STATE")}
    words = (root / "usr/local/lib/pihole-sync", "127.0.0.1", str(house.pis[0].ftl.server_port), "0")
    with subprocess.Popen([sys.executable, "-IS", *words], env=folders) as program:
        deadline_s = time.monotonic() + 60
        while not (root / "versions.json").exists() and program.poll() is None and time.monotonic() < deadline_s:
            time.sleep(0.05)
        program.kill()
    assert (root / "versions.json").exists()
