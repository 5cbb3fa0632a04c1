"""`recover` and `node` take the services from the Pis, and all else from the owner's file."""

from dataclasses import replace

import pytest

from picluster.controller.cluster.installed_inventory import (
    InstalledServices,
    collect_undone_sections,
    find_installed_services,
)
from picluster.controller.edits.holdings import Holdings
from picluster.errors import PiclusterError
from picluster.inventory import load
from picluster.inventory.stored import read_app_files
from tests.support.tables import cases

NODES = '[cluster]\nname = "home"\n[nodes.pi1]\n[nodes.pi2]\n[nodes.pi3]\n'
NOTES = '[services.notes]\nimage = "example/notes:{}"\nrun = "everywhere"\n'


def node(text, installed_s=0.0):
    return Holdings(load(text, ""), text=text, installed_s=installed_s)


def merged(own, *nodes):
    return find_installed_services(nodes, own.encode()).merge_into(load(own, ""), own.encode())


@cases(
    "theirs",
    {
        "sections": NODES + NOTES.format(2),
        "keys above the first header": f'services.notes = {{ image = "example/notes:2", run = "everywhere" }}\n{NODES}',
        "comments and a long text": f"{NODES}# [nodes.pi9]\n{NOTES.format(2)}command = ['''\n[nodes.pi8]''']",
    },
)
def test_the_pis_services_and_the_owners_nodes(theirs):
    own = f'{NODES}address = "192.0.2.2"\n{NOTES.format(1)}{NOTES.format(1).replace("services.notes", "services.new")}'
    inventory, content = merged(own, node(f'{theirs}\n[app_files.a]\ncompose = "a/compose.yml"'))
    assert (inventory.services, inventory.nodes) == (load(theirs, "").services, load(own, "").nodes)
    assert (load(content.decode(), ""), list(read_app_files(content.decode()))) == (inventory, ["a"])


def test_the_node_that_got_its_inventory_last_counts_and_the_differences_are_named():
    nodes = (node(NODES + NOTES.format(1), 1.0), Holdings(), node(NODES + NOTES.format(2), 2.0))
    assert "in [services.notes]" in find_installed_services(nodes, (NODES + NOTES.format(1)).encode()).notices[0]
    assert find_installed_services(nodes, f"# Mine.\n{NODES}{NOTES.format(2)}".encode()) == InstalledServices()


def test_a_waiting_edit_leaves_the_file_of_the_nodes_as_it_is():
    theirs = NODES + NOTES.format(1)
    assert merged(NODES + NOTES.format(2), node(theirs.strip()))[1] == theirs.encode(), "nodes tell it stripped"


def test_services_that_need_a_node_which_the_file_lacks_are_refused():
    theirs = f'{NODES}[nodes.pi4]\n[nodes.pi5]\n[addresses.web]\naddress = "192.0.2.50"\ncandidates = ["pi4"]\n'
    with pytest.raises(PiclusterError, match="add --with-edits"):
        merged(NODES, node(theirs))


def test_a_service_whose_updates_have_failed_is_installed_as_it_runs():
    has = node(NODES + NOTES.format(1))
    for tag in (2, 3):
        has = replace(
            node(NODES + NOTES.format(tag)), undone=collect_undone_sections([has], ["notes"], NODES + NOTES.format(tag))
        )
        assert merged(has.text, has)[0].services[0].container.image.endswith("notes:1")
    has = replace(node(NODES + NOTES.format(4)), undone=has.undone)
    assert find_installed_services([has], has.text.encode()) == InstalledServices(), "the note is about another section"
