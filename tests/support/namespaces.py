"""Changes that only tests make to the interfaces and mounts of their namespaces."""

import os
import struct
from contextlib import contextmanager

from picluster.core.system.network.links import IFLA_IFNAME, NUMBER, RTM_DELADDR, encode_mac_attribute
from picluster.core.system.network.namespaces import (
    MNT_DETACH,
    MS_BIND,
    MS_NODEV,
    MS_NOSUID,
    MS_RDONLY,
    MS_REMOUNT,
    call_libc,
)
from picluster.core.system.network.netlink import encode_attribute, encode_string

# linux/if_link.h
IFLA_LINK = 5
IFLA_VLAN_ID = 1


def add_vlan(links, name, parent, number):
    """Create an interface for the frames of `parent` with this VLAN number (IEEE 802.1Q), down."""
    attributes = encode_string(IFLA_IFNAME, name) + encode_attribute(IFLA_LINK, NUMBER.pack(links.state(parent).index))
    links._create_interface("vlan", 0, attributes, encode_attribute(IFLA_VLAN_ID, struct.pack("=H", number)))


def rename_interface(links, name, to):
    """The interface must be down."""
    links._change_interface(name, encode_string(IFLA_IFNAME, to))


def set_mac(links, name, mac):
    links._change_interface(name, encode_mac_attribute(mac))


def remove_address(links, name, address):
    links._netlink.ask(RTM_DELADDR, 0, links._encode_address_request(name, address))


@contextmanager
def mount_read_only(directory):
    """Make everything below the directory read-only within the block, by a bind mount."""
    path = os.fsencode(directory)
    call_libc("mount", path, path, None, MS_BIND, None)
    try:
        call_libc("mount", b"none", path, None, MS_REMOUNT | MS_BIND | MS_RDONLY | MS_NOSUID | MS_NODEV, None)
        yield
    finally:
        call_libc("umount2", path, MNT_DETACH)
