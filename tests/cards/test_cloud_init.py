"""What cloud-init reads is what the card says."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
import yaml
from hypothesis import given, settings

from picluster.cards.card import Card, Wifi
from picluster.cards.cloud_init import APT_DATE_CHECK_FILE
from picluster.cards.first_boot_kind import Mechanism
from picluster.cards.flashing.boot_partition import build_boot_files
from picluster.cards.network_manager import WIFI_PROFILE, render_wifi_profile
from picluster.errors import ImageError
from tests.cards.cards import CARD, FIXED, FIXED_IPV6, FULL, TRIXIE, TRIXIE_LINE, UBUNTU, cards


def files_of(card: Card, mechanism: Mechanism = Mechanism.CLOUD_INIT) -> dict[str, bytes]:
    existing = TRIXIE if mechanism is Mechanism.CLOUD_INIT else UBUNTU
    return {file.path: file.content for file in build_boot_files(mechanism, card, existing)}


def user_data(card: Card, mechanism: Mechanism = Mechanism.CLOUD_INIT) -> Any:
    return yaml.safe_load(files_of(card, mechanism)["user-data"])


def test_what_is_on_a_card() -> None:
    assert list(files_of(CARD)) == ["meta-data", "network-config", "cmdline.txt", "user-data"]
    assert files_of(CARD)["user-data"].startswith(b"#cloud-config\n")
    assert files_of(CARD)["cmdline.txt"] == (
        TRIXIE_LINE.rstrip() + f" cgroup_enable=memory cgroup_memory=1 ds=nocloud;i={CARD.instance_id}\n".encode()
    )


def test_one_login_that_one_key_opens_and_no_password() -> None:
    document = user_data(CARD)
    assert document["user"] == {
        "name": "pi",
        "lock_passwd": True,
        "shell": "/bin/bash",
        "sudo": "ALL=(ALL) NOPASSWD:ALL",
        "ssh_authorized_keys": [CARD.authorized_key],
    }
    assert document["ssh_pwauth"] is False
    assert document["locale"] == "false"
    assert "users" not in document
    assert "passwd" not in document["user"]


def test_the_host_key_is_the_one_that_the_controller_knows() -> None:
    document = user_data(CARD)
    private, public = CARD.host_key.private, CARD.host_key.public
    assert document["ssh_keys"] == {"ed25519_private": private, "ed25519_public": public}
    assert document["write_files"] == [
        {"path": "/run/picluster/host_key", "permissions": "0600", "content": private},
        {"path": "/run/picluster/host_key.pub", "permissions": "0600", "content": f"{public}\n"},
        {"path": "/etc/sudoers.d/010_picluster", "permissions": "0440", "content": "pi ALL=(ALL) NOPASSWD:ALL\n"},
    ]


def test_an_instance_is_another_one_after_each_flash() -> None:
    again = replace(CARD, instance_id="picluster-2")
    assert yaml.safe_load(files_of(CARD)["meta-data"])["instance-id"] == CARD.instance_id
    assert yaml.safe_load(files_of(again)["meta-data"])["instance-id"] == "picluster-2"


@pytest.mark.parametrize("address", [None, FIXED, FIXED_IPV6], ids=["dhcp", "ipv4", "ipv6"])
def test_the_cable_is_always_listed(address: Any) -> None:
    [(name, cable)] = yaml.safe_load(files_of(replace(FULL, address=address))["network-config"])["network"][
        "ethernets"
    ].items()
    assert name == "eth0"
    assert cable["optional"] is True
    assert cable["dhcp4"] is (address is not FIXED)
    if address is not None:
        assert cable["addresses"] == [str(address.interface)]
        assert cable["routes"] == [{"to": "0.0.0.0/0" if address is FIXED else "::/0", "via": str(address.gateway)}]
        assert cable["nameservers"] == {"addresses": [str(address.gateway)]}


def test_wifi_is_a_file_that_only_root_reads_and_a_country() -> None:
    assert FULL.wifi is not None
    files = files_of(FULL)
    profile = render_wifi_profile(FULL, FULL.wifi)
    assert {"path": WIFI_PROFILE, "permissions": "0600", "content": profile} in user_data(FULL)["write_files"]
    assert b" cfg80211.ieee80211_regdom=DE" in files["cmdline.txt"]
    assert b"wifis" not in files["network-config"]


def test_only_what_is_secret_is_marked_so_and_it_is_nowhere_else() -> None:
    for file in build_boot_files(Mechanism.CLOUD_INIT, FULL, TRIXIE):
        assert file.secret is (file.path == "user-data")
        assert file.secret or (b"correct horse" not in file.content and b"PRIVATE KEY" not in file.content)
        assert "PRIVATE" not in repr(file)


@pytest.mark.slow
@settings(max_examples=25, deadline=None)
@given(cards)
def test_whatever_stands_on_a_card_is_read_as_it_was_meant(card: Card) -> None:
    document = user_data(card)
    assert document["hostname"] == card.node
    assert document["user"]["name"] == card.user
    assert document["user"]["ssh_authorized_keys"] == [card.authorized_key.strip()]
    assert document.get("timezone") == card.time_zone
    assert document["bootcmd"] == [["systemctl", "mask", "--runtime", "regenerate_ssh_host_keys.service"]]
    assert document["runcmd"][0][3:] == ["settle", card.node, card.wifi_country]
    assert document["runcmd"][1][3:] == ["announce", card.cluster, card.node]
    meta = yaml.safe_load(files_of(card)["meta-data"])
    assert meta == {"instance-id": card.instance_id, "local-hostname": card.node, "dsmode": "local"}
    profiles = [file["content"] for file in document["write_files"] if file["path"] == WIFI_PROFILE]
    assert profiles == ([render_wifi_profile(card, card.wifi)] if card.wifi else [])


@settings(max_examples=25, deadline=None)
@given(cards)
def test_written_twice_it_is_the_same(card: Card) -> None:
    once = files_of(card)
    again = build_boot_files(Mechanism.CLOUD_INIT, card, {**TRIXIE, **once})
    assert {file.path: file.content for file in again} == once


def test_ubuntu_gets_avahi_and_keeps_its_command_line() -> None:
    card = replace(CARD, wifi_country="DE")
    assert list(files_of(card, Mechanism.UBUNTU)) == ["meta-data", "network-config", "user-data"]
    assert user_data(card, Mechanism.UBUNTU)["packages"] == ["avahi-daemon"]
    assert "packages" not in user_data(card)


def test_ubuntu_can_fetch_avahi_without_a_clock_and_only_with_a_network() -> None:
    files = files_of(CARD, Mechanism.UBUNTU)
    assert yaml.safe_load(files["network-config"])["network"]["ethernets"]["eth0"]["optional"] is False
    apt = {"path": APT_DATE_CHECK_FILE, "permissions": "0644", "content": 'Acquire::Check-Date "false";\n'}
    document = yaml.safe_load(files["user-data"])
    assert apt in document["write_files"]
    assert f"rm -f {APT_DATE_CHECK_FILE}\n" in document["runcmd"][0][2]
    assert apt not in user_data(CARD)["write_files"]


def test_ubuntu_with_wifi_is_refused() -> None:
    with pytest.raises(ImageError, match="Ubuntu"):
        files_of(replace(FULL, wifi=Wifi("home", None)), Mechanism.UBUNTU)
