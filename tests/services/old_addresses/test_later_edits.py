"""Each step of an address change keeps what the owner has edited since the last one, under the real systemd-networkd.

NetworkManager and netplan are in `machines/addresses/test_network_managers.py`.
"""

import json
import shlex
import subprocess

import pytest

from tests.support.python import NODE_PYTHON

pytestmark = [pytest.mark.slow, pytest.mark.needs("root", "unshare", "ip", "networkctl", "dbus-daemon")]

OLD = "192.168.1.11"
NEW = "192.168.1.21"
OWN = "/etc/systemd/network/10-own.network"
COPY = "/etc/systemd/network/00-picluster.network"
SETTINGS = f"[Match]\nName=eth0\n[Network]\nAddress={OLD}/24\nGateway=192.168.1.1\n"
PI = f"""
for folder in /run /var/lib /etc/systemd/network; do mount -t tmpfs tmpfs $folder; done
mount -t sysfs -o ro sysfs /sys
mkdir -p /run/dbus /run/systemd/netif /run/stubs /var/lib/picluster; chown systemd-network: /run/systemd/netif
ln -s /bin/true /run/stubs/systemd-run; ln -s /bin/true /run/stubs/systemctl; PATH=/run/stubs:$PATH
mkdir /run/netns; ip netns add house; ip link add eth0 type veth peer router netns house; ip -n house link set router up
printf %s {shlex.quote(SETTINGS)} >{OWN}
dbus-daemon --system --fork --nopidfile
/usr/lib/systemd/systemd-networkd 2>/dev/null &
program() {{ "$0" -B -m picluster.services.old_addresses.system.program "$@"; }}
addresses() {{ echo $(ip -4 -brief address show dev eth0 | grep -o '192[^ ]*' | sort); }}
has() {{
    for turn in $(seq 600); do [ "$(addresses)" != "$*" ] || return 0; sleep 0.05; done
    addresses >&2; exit 1
}}
boot() {{ rm -f /run/picluster-* /run/systemd/network/*; networkctl reload; }}
until networkctl reload 2>/dev/null; do sleep 0.05; done
has {OLD}/24
"""
"""A Pi in namespaces. Its timer is a stub, so a script runs `undo` itself."""
FLOAT = f"program try {OLD} {NEW}; program keep; program drop; has {NEW}/24"
RETURN = f"program share {OLD}; program return {OLD}; program keep; has {OLD}/24 {NEW}/32"


def run_on_pi(*lines):
    unshare = ("unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc")
    script = "\n".join((PI, *lines))
    done = subprocess.run(
        [*unshare, "sh", "-ec", script, NODE_PYTHON], check=False, capture_output=True, text=True, timeout=120
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


def test_an_address_of_another_network_is_refused_and_one_of_the_present_network_is_given():
    said = run_on_pi(
        FLOAT,
        f"sed -i 's/192[.]168[.]1[.]/192.168.8./' {COPY}; cp {COPY} /run/edited",
        "if program share 192.168.1.11 2>&1; then exit 1; fi",
        "networkctl reload; has 192.168.8.21/24",
        "for action in share return; do if program $action 2>&1; then exit 1; fi; done",
        f"cmp {COPY} /run/edited",
        "program share 192.168.8.11; program return 192.168.8.11; program keep; boot; has 192.168.8.11/24",
        f"grep Gateway {COPY}",
    ).splitlines()
    assert "Reboot it" in said[0]
    assert all(f"{OLD} is outside its current network, where it has 192.168.8.21/24" in line for line in said[1:3])
    assert said[4:] == ["Gateway=192.168.8.1"]


def test_an_edit_before_any_step_outlasts_all_later_ones():
    steps = (
        f"program try {OLD} {NEW}; program keep",
        f"program try {OLD} {NEW}; program keep",
        "program drop",
        "program share; program return",
        f"program undo; has {OLD}/32 {NEW}/24",
        f"{RETURN}; {FLOAT}",
        f"{RETURN}; boot; has {OLD}/24",
    )
    routes = [f"Destination=10.{number}.0.0/16" for number in range(len(steps))]
    edits = (f"printf '[Route]\\n{route}\\n' >>{COPY}; networkctl reload" for route in routes)
    said = run_on_pi(*(f"{step}; {edit}" for step, edit in zip(steps, edits, strict=True)), f"cat {COPY}").split()
    assert [line for line in said if line.startswith(("Destination=", "Gateway="))] == ["Gateway=192.168.1.1", *routes]
    assert [line for line in said if line.startswith("Address=")] == [f"Address={OLD}/24"]


def test_a_file_that_was_never_in_force_does_not_decide_the_next_boot():
    said = run_on_pi(FLOAT, f"sed -i s/192.168.1/10.0.0/ {OWN}", RETURN, f"boot; has {OLD}/24", f"cat {OWN}")
    assert f"{OLD} is a fixed address in {COPY}" in said
    assert "Address=10.0.0.11/24" in said


def test_a_float_of_0_7_0_leads_back_to_the_owners_file():
    text = f"# {OWN}\n{SETTINGS}"
    record = {"interface": "eth0", "old": OLD, "new": NEW, "prefix_length": 24, "gateway": "192.168.1.1"}
    record |= {"other_addresses": [], "manager": "networkd", "name_servers": [], "domains": [], "has_old": False}
    record |= {"earlier": {"source": OWN, "text": text}}
    copy = (
        f"# Written by picluster, since this Pi's old address floats. It takes the place of {OWN}.\n[Match]\nName=eth0\n"
        f"# {OWN}\n[Network]\n\nGateway=192.168.1.1\n\n[Network]\nDHCP=no\nAddress={NEW}/24\n"
    )
    said = run_on_pi(
        f"printf %s {shlex.quote(json.dumps(record))} >/var/lib/picluster/own-address.json",
        f"printf %s {shlex.quote(copy)} >{COPY}; networkctl reload; has {NEW}/24",
        RETURN,
        f"boot; has {OLD}/24; ls /etc/systemd/network /var/lib/picluster | grep '[.]'",
    )
    assert said.split() == ["10-own.network"]


@pytest.mark.parametrize("foreign", ["192.168.1.250/24", "192.168.1.250/32"])
def test_an_address_that_another_program_holds_is_not_written_to_the_card(foreign):
    """keepalived adds its address as `ip` does, and may give it to another machine at any time."""
    hold = f"ip address replace {foreign} dev eth0"
    said = run_on_pi(
        f"echo Address=192.168.7.2/24 >>{OWN}; networkctl reload; has {OLD}/24 192.168.7.2/24",
        f"{hold}; program try {OLD} {NEW}; program keep; cat {COPY}",
        f"echo LLDP=no >>{COPY}; {hold}; program drop; cat {COPY}",
        f"echo LLDP=yes >>{COPY}; {hold}; program share; program return; program keep; cat {COPY}",
    )
    assert "192.168.1.250" not in said
    assert said.count("Address=192.168.7.2/24") == 3
