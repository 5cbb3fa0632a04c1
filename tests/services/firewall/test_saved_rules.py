"""An owner saves the ruleset of a Pi, and loads it again: beside the running agent, and after a boot."""

import os
import re
import subprocess
from ipaddress import ip_address
from pathlib import Path

import pytest

import picluster
from picluster.agent.system.connection_queues import ConnectionQueues
from picluster.agent.system.service_gate import ServiceGate
from picluster.failover.system.gate import Gate, Moment
from picluster.provision.software.standalone import build_standalone_program
from picluster.services.firewall.install import SAVED_RULES_PROGRAM
from picluster.services.firewall.saved_rules import disable_generated_rules
from picluster.sites.system.front_door_drain import ignore_new_connections
from tests.failover.system.scene import FLOATING
from tests.patience import until
from tests.services.firewall.house import House, format_app
from tests.support.standalone import install_program

OWN_TABLE = 'table inet own {\n\tchain input {\n\t\ttcp dport 23 drop comment "not picluster"\n\t}\n}\n'
SAVED_GATE = "table inet picluster { # progname python3\n\tflags owner\n\n\tset web {\n\t\ttype time\n\t}\n}\n"
NETAVARK = """
iptables -t nat -N NETAVARK-HOSTPORT-DNAT; iptables -t nat -N NETAVARK-DN-1D8721804F16F; iptables -N NETAVARK_FORWARD
iptables -t nat -A PREROUTING -m addrtype --dst-type LOCAL -j NETAVARK-HOSTPORT-DNAT
iptables -t nat -A NETAVARK-HOSTPORT-DNAT -p tcp --dport 80 -m comment --comment 'dnat name: a' -j NETAVARK-DN-1D8721804F16F
iptables -t nat -A NETAVARK-DN-1D8721804F16F -p tcp --dport 80 -j DNAT --to-destination 10.88.0.9:80
iptables -A FORWARD -m comment --comment 'netavark firewall plugin rules' -j NETAVARK_FORWARD
iptables -A NETAVARK_FORWARD -d 10.88.0.0/16 -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
iptables -A FORWARD -i podman+ -j ACCEPT; iptables -A INPUT -s 192.168.1.66 -j DROP
"""
"""Rules like those of Podman on Debian 12, and one of the owner's in the same table."""


@pytest.fixture
def program(tmp_path):
    return install_program(tmp_path, "picluster-saved-rules", build_standalone_program(SAVED_RULES_PROGRAM))


def add_agents_tables(house):
    """Return what has to stay open for as long as the agent runs."""
    until_ns = Moment.now().boot_ns + 3_600_000_000_000
    with house.places["pi1"].enter():
        gate, services, queues = Gate(), ServiceGate(), ConnectionQueues()
        gate.open(FLOATING, Moment.now(), until_ns)
        services.open({"notes": (house.locate_slice("pi1", "notes"), 2)}, {"notes": until_ns})
        queues.keep_waiting(FLOATING, "notes", [80])
        ignore_new_connections(ip_address("10.77.0.101"), 3_600)
    return gate, services, queues


@pytest.mark.slow
@pytest.mark.needs("root", "nft", "ip", "iptables")
def test_a_saved_ruleset_loads_again_with_only_the_owners_rules(tmp_path, program):
    file = tmp_path / "nftables.conf"
    site = '[sites."notes.home"]\nservice = "notes"\nport = 8000\nusers = "family"\n'
    with House(tmp_path) as house:
        text = '[addresses.web]\naddress = "192.168.1.60"\n' + format_app("notes", "192.168.1.61") + site
        house.install(text, notes="network_mode: host")
        for part in add_agents_tables(house):
            house.callback(part.close)
        house.run("pi1", f"nft delete table ip podman; nft '{OWN_TABLE}'; {NETAVARK}")
        house.run("pi1", f"nft list ruleset >{file}")
        saved = file.read_text()
        assert all(word in saved for word in ("cgroupv2", "timeout", "picluster-waiting", "picluster_restricted"))
        assert house.run("laptop", f"nft -f {file} 2>/dev/null || nft list ruleset") == ""

        subprocess.run([program, file], check=True)
        house.run("pi1", f"nft -f {file}")
        after_boot = house.run("laptop", f"nft -f {file}; nft list tables; iptables -t nat -S; iptables -S")
    assert sorted(re.findall(r"^table (.*)", after_boot, re.MULTILINE)) == ["inet own", "ip filter", "ip nat"]
    assert re.findall(r"^-[AN] (.*)", after_boot, re.MULTILINE) == [
        "INPUT -s 192.168.1.66/32 -j DROP",
        "FORWARD -i podman+ -j ACCEPT",
    ]


def test_every_table_that_picluster_creates_is_known():
    root = Path(picluster.__file__).parents[1]
    sources = [*root.glob("picluster/**/*.py"), *root.glob("inventory/services/*.toml")]
    texts = [path.read_text(encoding="utf-8") for path in sources if "lab" not in path.parts]
    tables = {
        table for text in texts for table in re.findall(r'(?:^table |\bTable\(")((?:inet|ip) \w+)', text, re.MULTILINE)
    }
    tables |= {f"inet {name}" for text in texts for name in re.findall(r'^TABLE = "(picluster[\w-]*)"', text, re.MULTILINE)}
    assert len(tables) > 15
    kept = {table for table in tables if disable_generated_rules(f"table {table} {{\n}}\n").startswith("table")}
    # The first is never committed. The second may be an owner's name, and its rule is harmless and loads.
    assert kept == {"inet picluster-check", "ip slurm"}


@pytest.mark.parametrize(
    "text",
    [
        OWN_TABLE,
        OWN_TABLE.replace("own", "picluster-ports"),
        SAVED_GATE.removesuffix("}\n") + OWN_TABLE,
        SAVED_GATE.removesuffix("\n") + "; " + OWN_TABLE,
        "table ip filter {\n\tchain forward { policy drop; jump NETAVARK_FORWARD\n\t}\n}\n",
        disable_generated_rules(SAVED_GATE),
    ],
)
def test_the_owners_rules_are_never_disabled(text):
    assert disable_generated_rules(text) == text


def test_the_file_keeps_its_mode_its_link_and_its_other_bytes(tmp_path, program):
    file = tmp_path / "real.nft"
    file.write_bytes(b"# caf\xe9\n" + (SAVED_GATE + OWN_TABLE).encode())
    file.chmod(0o750)
    link = tmp_path / "nftables.conf"
    link.symlink_to(file)
    subprocess.run([program, link], check=True)
    assert link.read_bytes() == b"# caf\xe9\n" + (disable_generated_rules(SAVED_GATE) + OWN_TABLE).encode()
    assert link.is_symlink()
    status = file.stat()
    assert status.st_mode & 0o777 == 0o750
    for path in (link, tmp_path / "missing"):
        subprocess.run([program, path], check=True)
    assert os.path.samestat(status, file.stat())


def test_a_file_that_is_still_being_saved_loses_nothing(tmp_path, program):
    file = tmp_path / "nftables.conf"
    with file.open("w") as saving:
        print(SAVED_GATE, end="", file=saving, flush=True)
        process = subprocess.Popen([program, file])
        wait_channel = Path(f"/proc/{process.pid}/wchan")
        until(lambda: process.poll() is not None or "nanosleep" in wait_channel.read_text(), "it has seen the first part")
        saving.write(OWN_TABLE)
    assert process.wait() == 0
    assert file.read_text() == disable_generated_rules(SAVED_GATE) + OWN_TABLE
