"""Writes a card for Raspberry Pi OS bookworm: `firstrun.sh`, which systemd runs once because `cmdline.txt` names it.

The script is `images/firstrun.sh`; only a card's values are inserted, each quoted for the shell. The result is parsed again
and compared.

Raspberry Pi Imager names the script /boot/firstrun.sh, its path until bullseye; bookworm then corrects both files and
reboots once more (raspberrypi-sys-mods, imager_fixup). Here the corrected path is written at once.
"""

from __future__ import annotations

import shlex
from collections.abc import Mapping

from picluster.cards.builtin_recipes import read_image_template
from picluster.cards.card import BootFile, Card
from picluster.cards.first_boot_kind import COMMAND_LINE
from picluster.cards.kernel_command_line import MEMORY_CGROUP_PARAMETERS, add_kernel_parameters, format_country_parameter
from picluster.cards.network_manager import render_wifi_profile, render_wired_profile
from picluster.errors import ImageError

SCRIPT = "firstrun.sh"
SSH_FLAG = "ssh"
"""An empty file of that name enables sshd, even if the script fails (raspberrypi-sys-mods, sshswitch)."""
RUN_PARAMETERS = (
    "systemd.run=/boot/firmware/firstrun.sh",
    "systemd.run_success_action=reboot",
    "systemd.unit=kernel-command-line.target",
)
"""The kernel parameters that run the script (man 8 systemd-run-generator). The script removes them."""
HEADING = "# @HEADING@"
VALUES = "# @VALUES@"


def build_first_run_files(card: Card, existing: Mapping[str, bytes]) -> tuple[BootFile, ...]:
    """Return the boot files that configure a node on bookworm: `firstrun.sh`, `ssh` and `cmdline.txt`. Raises ImageError.

    `cmdline.txt` comes last, since a half-written card does not run the script without it. `existing` has the image's own
    boot files by name, of which only `cmdline.txt` is used.
    """
    parameters = list(MEMORY_CGROUP_PARAMETERS)
    instead_of = ["systemd."]
    if card.wifi_country is not None:
        parameters.append(format_country_parameter(card.wifi_country))
        instead_of.append(format_country_parameter(""))
    line = add_kernel_parameters(existing.get(COMMAND_LINE, b""), [*parameters, *RUN_PARAMETERS], instead_of=instead_of)
    return (
        BootFile(SCRIPT, _render_script(card).encode(), secret=True),
        BootFile(SSH_FLAG, b""),
        BootFile(COMMAND_LINE, line),
    )


def _render_script(card: Card) -> str:
    """Return the text of `firstrun.sh` with the card's settings and keys filled in. Raises ImageError."""
    values = {
        "cluster": card.cluster,
        "node": card.node,
        "user": card.user,
        "authorized_key": card.authorized_key.strip(),
        "host_key": card.host_key.private,
        "host_key_public": card.host_key.public.strip(),
        "time_zone": card.time_zone or "",
        "wifi_country": card.wifi_country or "",
        "wifi": render_wifi_profile(card, card.wifi) if card.wifi else "",
        "wired": render_wired_profile(card, card.address) if card.address else "",
        "announce": read_image_template("announce.sh"),
    }
    heading = f"# Written by picluster for {card.node} of {card.cluster}; docs/guides/cards.md explains why."
    text = read_image_template(SCRIPT)
    for placeholder in (HEADING, VALUES):
        if text.count(placeholder) != 1:
            raise ImageError(f"images/{SCRIPT} must contain {placeholder} exactly once")
    before, after = text.split(VALUES)
    return f"{before.replace(HEADING, heading)}{_format_shell_assignments(values)}{after}"


def _format_shell_assignments(values: Mapping[str, str]) -> str:
    """Return a quoted line `name=value` for each value. Raises ImageError if they do not parse back to the same values."""
    text = "\n".join(f"{name}={shlex.quote(value)}" for name, value in values.items())
    if shlex.split(text) != [f"{name}={value}" for name, value in values.items()]:
        raise ImageError("this card's settings cannot be quoted for the shell")
    return text
