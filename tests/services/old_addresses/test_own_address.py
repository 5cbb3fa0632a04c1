"""What a Pi writes down for another address, and how `up` finishes a change."""

from dataclasses import replace
from ipaddress import ip_address

import pytest

from picluster.core.model.inventory import Node
from picluster.errors import ProvisionError
from picluster.provision.facts import Facts, FileFact
from picluster.services.old_addresses.install import AddressReturn, OwnAddress
from picluster.services.old_addresses.record import RECORD, AddressChange, parse_record
from picluster.services.old_addresses.system.networkd import format_network_file

OLD = "192.168.1.11"
NEW = "192.168.1.21"
CHANGE = AddressChange("eth0", OLD, NEW, 24, "192.168.1.1", ("10.0.0.2/8",), "networkd", ("9.9.9.9",), earlier={"text": "é"})


def test_the_record_is_read_as_it_was_written():
    assert parse_record(CHANGE.encode().decode()) == CHANGE


@pytest.mark.parametrize(
    ("text", "kept", "added"),
    [
        ("[Network]\nDHCP=yes\nLLDP=no\n", "[Network] DHCP=yes LLDP=no", "DHCP=ipv6 {} Gateway=192.168.1.1"),
        ("[Network]\nDHCP = ipv4\n", "[Network] DHCP = ipv4", "DHCP=no {} Gateway=192.168.1.1"),
        (
            f"[Network]\nAddress={OLD}/24\nAddress=fd00::1/64\nGateway=a\n",
            "[Network] Address=fd00::1/64 Gateway=a",
            "DHCP=no {}",
        ),
        (f"[Address]\nLabel=x\nAddress={OLD}/24\n\n[Route]\nGateway=a", "[Route] Gateway=a", "DHCP=no {}"),
    ],
)
def test_networkd_gets_all_of_the_owners_settings_but_the_address(text, kept, added):
    change = replace(CHANGE, earlier={"source": "a.network", "text": f"[Match]\nName=e*\n{text}"})
    lines = [line for line in format_network_file(change, change.list_addresses(NEW, OLD)).splitlines() if line[:1] != "#"]
    addresses = f"Address={NEW}/24 Address=10.0.0.2/8 Address={OLD}/32"
    assert " ".join(filter(None, lines)) == f"[Match] Name=eth0 {kept} [Network] {added.format(addresses)} DNS=9.9.9.9"


def list_actions(record, node, floating):
    facts = Facts(files={RECORD: FileFact("", 0o644, "root:root", record)} if record is not None else {})
    changes = list(OwnAddress(node, floating).plan_changes(facts))
    trials = ["return" for change in changes if isinstance(change, AddressReturn)]
    return [*(step.words[-1] for change in changes for step in change.steps), *trials]


@pytest.mark.parametrize(
    ("has_old", "address", "new_address", "floating", "actions"),
    [
        (True, OLD, NEW, "", []),
        (True, NEW, None, OLD, ["drop"]),
        (False, NEW, None, OLD, []),
        (False, NEW, None, "", []),
        (True, OLD, None, "", ["return"]),
        (False, OLD, None, "", ["share", "return"]),
    ],
)
def test_up_goes_on_from_each_state(has_old, address, new_address, floating, actions):
    node = Node("pi1", address=ip_address(address), new_address=new_address and ip_address(new_address))
    assert list_actions(replace(CHANGE, has_old=has_old).encode(), node, floating) == actions
    assert list_actions(None, node, floating) == []


@pytest.mark.parametrize("record", [b"", bytes(100), b"[]", b"{}"])
def test_a_damaged_record_is_named(record):
    with pytest.raises(ProvisionError, match="is damaged"):
        list_actions(record, Node("pi1"), OLD)
