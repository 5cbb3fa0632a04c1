"""Cards for the tests, and what people might want to have on one."""

from __future__ import annotations

import ipaddress
from dataclasses import replace

from hypothesis import strategies

from picluster.cards.card import Card, KeyPair, StaticAddress, Wifi

PUBLIC = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIP0Z6GOpiNEebSQSDR9M5WO4c67L0RFpdnegar9vGtnY"
PRIVATE = """-----BEGIN OPENSSH PRIVATE KEY-----
b3BlbnNzaC1rZXktdjEAAAAABG5vbmUAAAAEbm9uZQAAAAAAAAABAAAAMwAAAAtz
c2gtZWQyNTUxOQAAACD9GehjqYjRHm0kEg0fTOVjuHOuy9ERaXZ3oGq/bxrZ2AAA
AIgKfZ3SCn2d0gAAAAtzc2gtZWQyNTUxOQAAACD9GehjqYjRHm0kEg0fTOVjuHOu
y9ERaXZ3oGq/bxrZ2AAAAEAaHBhvZGUAsi4QUBvVNjizaSPLnhY5kiwkky3WmlGS
f/0Z6GOpiNEebSQSDR9M5WO4c67L0RFpdnegar9vGtnYAAAAAAECAwQF
-----END OPENSSH PRIVATE KEY-----
"""
"""A pair that was made for the tests and opens nothing."""

TRIXIE_LINE = (
    b"console=serial0,115200 console=tty1 root=PARTUUID=4f1d7a2c-02 rootfstype=ext4 fsck.repair=yes rootwait resize\n"
)
BOOKWORM_LINE = (
    b"console=serial0,115200 console=tty1 root=PARTUUID=4f1d7a2c-02 rootfstype=ext4 fsck.repair=yes rootwait quiet "
    b"init=/usr/lib/raspberrypi-sys-mods/firstboot\n"
)
UBUNTU_LINE = b"multipath=off dwc_otg.lpm_enable=0 console=tty1 root=LABEL=writable rootfstype=ext4 rootwait fixrtc\n"
TRIXIE = {
    "cmdline.txt": TRIXIE_LINE,
    "issue.txt": b"Raspberry Pi reference 2026-06-18\nGenerated using pi-gen\n",
    "user-data": b"#cloud-config\n",
    "meta-data": b"dsmode: local\ninstance_id: rpios-image\n",
}
BOOKWORM = {"cmdline.txt": BOOKWORM_LINE, "issue.txt": b"Raspberry Pi reference 2026-04-13\n"}
UBUNTU = {"cmdline.txt": UBUNTU_LINE, "user-data": b"#cloud-config\n", "meta-data": b"instance_id: cloud-image\n"}

ROUTER = ipaddress.ip_address("192.168.1.1")
FIXED = StaticAddress(ipaddress.ip_interface("192.168.1.11/24"), ROUTER, (ROUTER,))
FIXED_IPV6 = StaticAddress(
    ipaddress.ip_interface("fd77::11/64"), ipaddress.ip_address("fd77::1"), (ipaddress.ip_address("fd77::1"),)
)
CARD = Card(
    cluster="home",
    node="pi1",
    user="pi",
    authorized_key=f"{PUBLIC} picluster home",
    host_key=KeyPair(PRIVATE, f"{PUBLIC} pi1 of home"),
    instance_id="picluster-0c2bf1a2-2f0e-4f0c-9f35-2b8a3c1f9d11",
)
WIFI = Wifi("home", "correct horse battery")
FULL = replace(CARD, wifi_country="DE", wifi=WIFI, address=FIXED, time_zone="Europe/Berlin")

ssids = (
    strategies.text(min_size=1, max_size=32)
    .filter(lambda text: len(text.encode(errors="surrogatepass")) <= 32)
    .filter(lambda text: "\0" not in text and text.encode("utf-8", errors="ignore").decode() == text)
)
"""Whatever people call their networks: quotes, newlines, emoji."""
passphrases = strategies.text(strategies.characters(min_codepoint=0x20, max_codepoint=0x7E), min_size=8, max_size=63)
keys = strategies.text("0123456789abcdefABCDEF", min_size=64, max_size=64)
wifis = strategies.builds(Wifi, ssids, strategies.none() | passphrases | keys, strategies.booleans())
comments = strategies.text(strategies.characters(min_codepoint=0x20, max_codepoint=0x7E), max_size=60)
cards = strategies.builds(
    Card,
    cluster=strategies.just("home"),
    node=strategies.sampled_from(["pi1", "no", "null", "1e3", "0x10", "on"]),
    user=strategies.sampled_from(["pi", "yes", "_x.Y-z", "n"]),
    authorized_key=comments.map(lambda comment: f"{PUBLIC} {comment.strip() or 'x'}"),
    host_key=strategies.just(CARD.host_key),
    instance_id=strategies.sampled_from(["picluster-1", "0123456", "1e9"]),
    wifi_country=strategies.sampled_from(["DE", "NO"]),
    wifi=strategies.none() | wifis,
    address=strategies.sampled_from([None, FIXED, FIXED_IPV6]),
    time_zone=strategies.sampled_from([None, "UTC", "America/Argentina/Buenos_Aires"]),
)
"""With values that YAML or a shell would take for something else if they were not quoted."""
