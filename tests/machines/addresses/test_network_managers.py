"""A Pi gives its address up and gets it back under each manager of networks, and is never locked out.

Not covered: the NetworkManager of Raspberry Pi OS and Ubuntu, which keeps its profiles in netplan.
"""

import subprocess
import tomllib
from dataclasses import replace

import pytest

from picluster.lab.booted.fresh_pis import FreshWorld
from picluster.lab.booted.root_system import PACKAGES, System, cache_directory_of, ensure_root_system
from picluster.services.old_addresses.record import PROGRAM, TRIAL_S
from tests.machines.addresses.router import ADDRESS, DHCP_PROFILE, PROFILE, serving_dhcp
from tests.machines.moves.reports import fetch_json, list_problems
from tests.machines.support.fresh import card_of, fresh, new
from tests.machines.support.stage import refused
from tests.own_network import outside

pytestmark = [pytest.mark.rare, pytest.mark.needs("dnsmasq", "nft")]

WITH_NETPLAN = System((*PACKAGES, "netplan.io"))
OLD = {"pi1": "10.77.0.11", "pi2": "10.77.0.12", "pi3": "10.77.0.13"}
NEW = {"pi1": "10.77.0.211", "pi2": "10.77.0.212", "pi3": "10.77.0.213"}
NAME_SERVER = "10.77.0.9"
NETWORKD = "etc/systemd/network/50-wired.network"
NETPLAN = "etc/netplan/50-cloud-init.yaml"
BY_DHCP = {
    "pi1": (PROFILE, DHCP_PROFILE),
    "pi2": (NETWORKD, "[Match]\nName=eth0\n[Network]\nDHCP=yes\n"),
    "pi3": (NETPLAN, "network: {version: 2, ethernets: {eth0: {dhcp4: true}}}\n"),
}
FIXED = {
    "pi1": (PROFILE, f"{DHCP_PROFILE}[ipv4]\nmethod=manual\naddress1=10.77.0.11/24,{ADDRESS}\ndns={NAME_SERVER};\n"),
    "pi2": (
        NETWORKD,
        f"[Match]\nName=eth0\n[Address]\nAddress=10.77.0.12/24\n[Network]\nGateway={ADDRESS}\nDNS={NAME_SERVER}\n",
    ),
    "pi3": (
        NETPLAN,
        f"network: {{version: 2, ethernets: {{eth0: {{addresses: [10.77.0.13/24], routes: [{{to: default, via: {ADDRESS}}}],"
        f" nameservers: {{addresses: [{NAME_SERVER}]}}}}}}}}\n",
    ),
}


@pytest.fixture(autouse=True)
def _netplan():
    if not refused(memory=False):
        with outside():
            ensure_root_system(print, WITH_NETPLAN)


def world_with(settings, with_netplan="pi3"):
    class World(FreshWorld):
        def layers(self, name):
            layers = super().layers(name)
            return (layers[0], cache_directory_of(WITH_NETPLAN) / "root") if name == with_netplan else layers

        def _uses_network_manager(self, _name):
            return True

        def _write_card_files(self, name, root):
            super()._write_card_files(name, root)
            path, text = settings[name]
            (root / PROFILE).unlink(missing_ok=True)
            (root / path).parent.mkdir(exist_ok=True)
            (root / path).write_text(text)
            (root / path).chmod(0o644 if path == NETWORKD else 0o600)
            if path == NETWORKD:
                unit = root / "etc/systemd/system/multi-user.target.wants/systemd-networkd.service"
                unit.symlink_to("/usr/lib/systemd/system/systemd-networkd.service")

    return World


def describe_network(stage, name):
    """Return its own addresses, and whether it has the router and the DNS server."""
    pi = stage.pi(name)
    addresses = pi.run("ip", "-4", "-brief", "address", "show", "dev", "eth0").split()[2:]
    report = pi.run("sh", "-c", "nmcli device show eth0 2>/dev/null || networkctl status eth0", check=False)
    own = [address for address in addresses if address.endswith("/24")]
    return own, f"via {ADDRESS}" in pi.run("ip", "route", "show", "default"), NAME_SERVER in report


def await_addresses(stage, addresses, most_s=30.0):
    for name, address in addresses.items():
        wanted = ([f"{address}/24"], True, True)
        try:
            stage.until(lambda name=name, wanted=wanted: describe_network(stage, name) == wanted, f"{name} {wanted}", most_s)
        except AssertionError as error:
            raise AssertionError(f"{name} has {describe_network(stage, name)}") from error


def black_out(stage):
    for name in stage.names:
        stage.world.cut(name)
    stage.world.plug_all()
    stage.settled()


def begin_trials(stage):
    for name in stage.names:
        stage.pi(name).run(*PROGRAM, "try", OLD[name], NEW[name])
    await_addresses(stage, NEW)


def filter_controller(stage, rules):
    with stage.world.controller.enter():
        subprocess.run(["nft", rules], check=True)


def set_up(stage):
    new(stage, "--subnet", "10.77.0.0/24")
    for name in stage.names:
        stage.world.flash(name, replace(card_of(stage, name), network_manager=name == "pi1"))
    stage.world.boot_all()
    stage.picluster("up", "--yes", most_s=400.0)
    await_addresses(stage, OLD)
    return stage.desk / "home.toml"


def write_new_addresses(inventory, text):
    for name, address in NEW.items():
        text = text.replace(f"[nodes.{name}]\n", f'[nodes.{name}]\nnew_address = "{address}"\n')
    inventory.write_text(text)


def play(stage):
    inventory = set_up(stage)
    begin_trials(stage)
    black_out(stage)
    await_addresses(stage, OLD)

    text = inventory.read_text()
    inventory.write_text(text.replace("[nodes.pi1]\n", f'[nodes.pi1]\nnew_address = "{NEW["pi1"]}"\n'))
    filter_controller(
        stage, f"table ip test {{ chain out {{ type filter hook output priority 0; ip daddr {NEW['pi1']} drop; }}; }}"
    )
    for name in ("pi2", "pi3"):
        stage.pi(name).run(*PROGRAM, "try", OLD[name], NEW[name])
    assert "sshd_config" in stage.picluster("up", "--yes", code=1, most_s=200.0).text
    await_addresses(stage, OLD, TRIAL_S)
    filter_controller(stage, "delete table ip test")

    write_new_addresses(inventory, text)
    stage.settled()
    print(stage.picluster("up", "--yes", most_s=400.0).screen)
    await_addresses(stage, NEW)
    black_out(stage)
    await_addresses(stage, NEW)
    assert list_problems(fetch_json(stage, "doctor"), "fixed by hand") == []
    assert len({stage.host_key_at(address) for address in OLD.values()}) == len(OLD)

    print(stage.picluster("float", OLD["pi1"], "--undo", "--yes", most_s=200.0).screen)
    for name in ("pi2", "pi3"):
        stage.picluster("reset", name, "--force", "--yes", most_s=200.0)
    assert not stage.pi("pi2").host_path_of("/opt/picluster/bin").exists()
    await_addresses(stage, OLD)
    assert list(tomllib.loads(inventory.read_text())["addresses"]) == ["web"]
    for name in stage.names:
        stage.world.cut(name)
    stage.world.boot_all()
    await_addresses(stage, OLD)
    return [stage.pi(name).run("ip", "-4", "address", "show", "dev", "eth0", "to", OLD[name]) for name in stage.names]


@fresh(3, powered=False, world_type=world_with(BY_DHCP), most_s=1_500.0)
def test_with_addresses_by_dhcp(stage):
    with serving_dhcp(stage.world, OLD, NAME_SERVER):
        assert ["dynamic" in addresses for addresses in play(stage)] == [True] * 3


@fresh(3, powered=False, world_type=world_with(FIXED), most_s=1_500.0)
def test_with_fixed_addresses(stage):
    assert ["dynamic" in addresses for addresses in play(stage)] == [False] * 3


def edit_network(stage, name, profile_words, expression):
    """Edit the settings in force as the manual says, and apply them."""
    by_manager = f'nmcli connection modify "$(nmcli -g GENERAL.CONNECTION device show eth0)" {profile_words}'
    by_networkd = f"sed -i '{expression}' /etc/systemd/network/00-picluster.network && networkctl reload"
    stage.pi(name).run("sh", "-c", f"{by_manager} && nmcli device reapply eth0" if name == "pi1" else by_networkd)


@fresh(3, powered=False, world_type=world_with(BY_DHCP), most_s=1_500.0)
def test_the_way_back_keeps_later_edits_and_is_on_trial(stage):
    with serving_dhcp(stage.world, OLD, NAME_SERVER):
        inventory = set_up(stage)
        write_new_addresses(inventory, inventory.read_text())
        stage.picluster("up", "--yes", most_s=400.0)
        for name in ("pi1", "pi2"):
            edit_network(stage, name, "+ipv4.dns 10.77.0.8", "$a DNS=10.77.0.8")

        drop = f"ip daddr {OLD['pi1']} tcp dport 22 drop"
        filter_controller(stage, f"table ip test {{ chain out {{ type filter hook output priority 0; {drop}; }}; }}")
        said = stage.picluster("float", OLD["pi1"], "--undo", "--yes", code=2, most_s=300.0).text
        assert "sshd_config" in said
        await_addresses(stage, NEW, TRIAL_S)
        filter_controller(stage, "delete table ip test")
        stage.picluster("up", "--yes", most_s=300.0)
        await_addresses(stage, {"pi1": OLD["pi1"]})
        said = stage.picluster("float", OLD["pi2"], "--undo", "--yes", most_s=300.0).text
        assert "/etc/systemd/network/00-picluster.network" in said
        stage.pi("pi1").run(*PROGRAM, "try", OLD["pi1"], NEW["pi1"])
        stage.pi("pi1").run(*PROGRAM, "undo")
        black_out(stage)
        await_addresses(stage, {**OLD, "pi3": NEW["pi3"]})
        for name in ("pi1", "pi2"):
            assert "10.77.0.8" in stage.pi(name).run("sh", "-c", "nmcli device show eth0 || networkctl status eth0")

        for action in (("try", OLD["pi1"], NEW["pi1"]), ("keep",), ("drop",)):
            stage.pi("pi1").run(*PROGRAM, *action)
        edit_network(stage, "pi1", "ipv4.addresses 10.88.0.21/24 ipv4.gateway 10.88.0.1", "")
        said = stage.pi("pi1").run("sh", "-c", f"sleep 2; ! {' '.join(PROGRAM)} share 2>&1")
        assert [words for words in ("10.88.0.21/24", "[addresses]") if words not in said] == []


UUID = "75a1216a-9d1a-30cd-8aca-ace5526ec021"
FROM_IMAGER = f"etc/netplan/90-NM-{UUID}.yaml"
IN_NETPLAN = (
    f"network: {{version: 2, ethernets: {{eth0: {{renderer: NetworkManager, addresses: [10.77.0.11/24],"
    f" networkmanager: {{uuid: {UUID}, name: netplan-eth0}},"
    f" routes: [{{to: default, via: {ADDRESS}}}], nameservers: {{addresses: [{NAME_SERVER}]}}}}}}}}\n"
)


@fresh(1, powered=False, world_type=world_with({"pi1": (FROM_IMAGER, IN_NETPLAN)}, "pi1"), most_s=600.0)
def test_a_power_cut_that_empties_netplans_files(stage):
    """Debian's NetworkManager does not write these files at its start, so the test does the damage."""

    def boot_after(damage, address):
        stage.pi("pi1").run("sh", "-c", f"{damage}; sync -f /etc")
        stage.world.cut("pi1")
        stage.world.plug_all()
        await_addresses(stage, {"pi1": address}, 60.0)

    new(stage, "--subnet", "10.77.0.0/24")
    stage.world.flash("pi1", replace(card_of(stage, "pi1"), network_manager=True))
    stage.world.boot_all()
    stage.picluster("up", "--yes", most_s=400.0)
    empty_all = "find /etc/netplan -type f -exec truncate --size=0 {} +"
    boot_after("true", OLD["pi1"])
    boot_after(empty_all, OLD["pi1"])
    assert stage.pi("pi1").run("cat", f"/{FROM_IMAGER}") == IN_NETPLAN.strip()

    for action in (("try", OLD["pi1"], NEW["pi1"]), ("keep",), ("drop",)):
        stage.pi("pi1").run(*PROGRAM, *action)
    await_addresses(stage, {"pi1": NEW["pi1"]})
    boot_after(empty_all, NEW["pi1"])
    assert stage.pi("pi1").run("ls", "/etc/netplan") == ""
