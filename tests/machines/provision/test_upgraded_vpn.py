"""The VPN of 0.7.0 loaded its own packet rules. After the upgrade the node's ruleset has them, and a phone its tunnel."""

import socket
from contextlib import suppress

import pytest

from tests.machines.provision.test_upgrades import run
from tests.machines.support.fresh import fresh, new, put_cards_in
from tests.sites.outside import DNS, PUBLIC, ROUTER, ROUTER_MAC, SWITCH, VPN, phone_beyond, tunnel
from tests.support.releases import RELEASES, unpack_release
from tests.support.rulesets import LIST_RULES, read_rules


def set_up_with_0_7_0(stage):
    program = stage.world.directory / "0.7.0"
    program.mkdir()
    unpack_release(RELEASES["0.7.0"], program, whole=True)
    today, stage.environment = stage.environment, {**stage.environment, "PYTHONPATH": str(program)}
    new(stage, "--subnet", "10.77.0.0/24")
    put_cards_in(stage, *stage.names)
    run(stage, "services", "add", "dns", "--yes", f"--set=address={DNS}", f"--set=upstream={SWITCH}")
    run(stage, "services", "add", "wireguard", "--yes", f"--set=address={VPN}", f"--set=endpoint={PUBLIC}")
    for name in stage.names:
        stage.pi(name).run("ip", "route", "replace", "default", "via", ROUTER)
    run(stage, "up", "--yes")
    run(stage, "vpn", "add", "phone", "--yes", "--to", "phone.conf")
    stage.environment = today


@pytest.mark.needs("wg", "wireguard-go", "nft", "ip")
@pytest.mark.rare
@fresh(3, powered=False, most_s=900.0)
def test_the_vpn_outlasts_an_upgrade_and_a_flush(stage):
    phone = phone_beyond(stage.world.connect_guest("router", ROUTER_MAC, [f"{ROUTER}/24"]))
    set_up_with_0_7_0(stage)

    def run_everywhere(line):
        return [stage.pi(name).run("sh", "-c", line) for name in stage.names]

    def reaches_the_printer():
        with suppress(OSError):
            with phone.enter():
                socket.create_connection((SWITCH, 8080), 3).close()
            with printer.accept()[0] as visit:
                return visit.getpeername()[0] == VPN
        return False

    def list_rules(moment):
        stage.until(reaches_the_printer, f"the phone reaches the printer after {moment}", 90.0)
        stage.until(lambda: all("dns_clients" in tables for tables in run_everywhere("nft list tables")), "DNS is guarded")
        return list(map(read_rules, run_everywhere(LIST_RULES)))

    with tunnel(phone, stage.desk / "phone.conf"), socket.create_server((SWITCH, 8080)) as printer:
        run(stage, "upgrade", "--yes")
        upgraded = list_rules("the upgrade")
        run_everywhere("systemctl reload wg-quick@picluster")
        assert list_rules("a reload") == upgraded
        run(stage, "up", "--yes")
        assert list_rules("up") == upgraded
        run_everywhere("nft flush ruleset")
        assert list_rules("a flush") == upgraded
    run(stage, "reset", "pi3", "--yes")
    assert "picluster" not in stage.pi("pi3").run("nft", "list", "tables")
