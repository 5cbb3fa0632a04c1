"""Each Pi has the same address on the bridges of its containers, and agents of 0.5.0 announce it."""

from dataclasses import replace
from ipaddress import IPv4Address

import pytest

from picluster.core.model.local_network import Neighbour
from picluster.discovery.scan.hosts import merge_into_hosts
from picluster.monitoring.doctor import network_checks
from picluster.monitoring.doctor.signs import ArpProbe
from picluster.provision.facts import InterfaceFact
from tests.discovery.scan.scene import agent, workstation
from tests.monitoring.doctor.scene import FLOATING, HEALTHY, NAMES, address, mac

GATEWAY = "10.88.0.1"


def with_interface(name):
    """Returns the evidence of three Pis that have the same address on this interface, and hear nobody there."""
    patients = []
    for number, patient in enumerate(HEALTHY.patients):
        interface = InterfaceFact(name, f"02:00:00:00:00:0{number}", (f"{GATEWAY}/16",), wireless=False, up=True)
        facts = replace(patient.facts, interfaces=(*patient.facts.interfaces, interface))
        signs = replace(patient.signs, answers=(*patient.signs.answers, ArpProbe(name, (GATEWAY,), ())))
        patients.append(replace(patient, facts=facts, signs=signs))
    return replace(HEALTHY, patients=patients)


@pytest.mark.parametrize("check", [network_checks.check_duplicate_addresses, network_checks.check_client_isolation])
@pytest.mark.parametrize("name", ["podman0", "podman12", "cni-podman0", "docker0", "docker_gwbridge", "br-3f9a0c51d7e2"])
def test_a_bridge_of_containers_changes_no_finding(check, name):
    assert list(check(with_interface(name))) == list(check(HEALTHY))


@pytest.mark.parametrize("name", ["eth1", "br0", "br-lan"])
def test_the_same_address_on_another_interface_is_still_a_fault(name):
    [finding] = network_checks.check_duplicate_addresses(with_interface(name))
    assert finding.seen == f"pi1 and pi2 and pi3 answer for {GATEWAY}"


@pytest.mark.parametrize("holder", NAMES)
def test_the_address_of_the_bridge_does_not_make_one_machine_of_three(holder):
    services = [workstation(name, address(name), mac(name)) for name in NAMES]
    services += [replace(agent("home", name, ""), addresses=(GATEWAY, address(name))) for name in NAMES]
    hosts = merge_into_hosts(services, [Neighbour(IPv4Address(FLOATING), mac(holder))])
    assert [(host.name, host.addresses) for host in hosts] == [(name, (address(name),)) for name in NAMES]
    evidence = replace(HEALTHY, network=replace(HEALTHY.network, hosts=hosts, ssh_addresses=frozenset({FLOATING})))
    assert list(network_checks.check_mdns(evidence)) == list(network_checks.check_mdns(HEALTHY))


def test_the_only_address_of_two_agents_is_kept():
    hosts = merge_into_hosts([agent("home", name, address("pi1")) for name in NAMES[:2]], ())
    assert {host.address for host in hosts} == {address("pi1")}
