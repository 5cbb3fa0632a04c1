"""The companion and the files that it and features need, in the part `agent` of the wanted state.

A changed inventory does not restart it: it detects that its files have changed (`picluster.agent.companion.entry`).
"""

from __future__ import annotations

import json
from collections.abc import Iterator

from picluster.core.model.power import Plug
from picluster.features import load_feature_parts
from picluster.provision.needs import Needs
from picluster.provision.node_context import NodeContext
from picluster.provision.resources import AbsentFile, Dependency, Directory, Resource, TextFile, build_managed_file
from picluster.provision.restarts import Service
from picluster.provision.udev import declare_udev_rule

PART = "agent"
USER = "picluster"
UNITS = "/etc/systemd/system"
UNIT = "picluster-companion.service"
HISTORY = "/var/lib/picluster-history"
PLUGS = "/etc/picluster/plugs.json"
FIRMWARE_RULE = "/etc/udev/rules.d/90-picluster-firmware.rules"
FIRMWARE_TEXT = """\
KERNEL=="vcio_gencmd", GROUP="video", MODE="0660"
KERNEL=="vcio", TEST!="/sys/class/misc/vcio_gencmd", GROUP="video", MODE="0660"
"""
"""The rules of Raspberry Pi OS; its newer ones lack the second line, which kernels without the other device need
(raspberrypi/linux PR 7351). On other systems only root may use both devices."""


def resources(context: NodeContext, shared_dependencies: tuple[Dependency, ...]) -> Iterator[Resource]:
    """Yield all that a node needs for the companion: its unit, its files, and those of the features.

    A change of the dependencies that it shares with the agent, such as the software, restarts the companion too.
    """
    unit = TextFile(PART, f"{UNITS}/{UNIT}", context.material.units[UNIT].encode())
    yield unit
    yield Directory(PART, HISTORY, 0o755, f"{USER}:{USER}")
    yield _build_plug_passwords_file(context)
    files = [file for needs in load_feature_parts("install", Needs) for file in needs.companion_files(context)]
    yield from files
    for needs in load_feature_parts("install", Needs):
        yield from needs.resources(context)
    if context.is_raspberry_pi:
        rule = build_managed_file(PART, FIRMWARE_RULE, FIRMWARE_TEXT)
        yield from declare_udev_rule(context, PART, "firmware", rule, "--sysname-match=vcio*")
    yield Service(PART, UNIT, (*shared_dependencies, unit, *files))


def _build_plug_passwords_file(context: NodeContext) -> Resource:
    """Return the file with the passwords of the plugs that this node may have to switch, or its absence if it needs
    none."""
    fenced = context.inventory.list_fencing_targets(context.node.name)
    names = {node.power.secret for node in fenced if isinstance(node.power, Plug) and node.power.secret}
    if not names:
        return AbsentFile(PART, PLUGS, secret=True)
    content = json.dumps({name: context.material.plug_secrets[name] for name in sorted(names)}).encode()
    meaning = f"can power off {' and '.join(node.name for node in fenced)}, and gets the passwords for their plugs"
    return TextFile(PART, PLUGS, content, 0o600, f"{USER}:{USER}", secret=True, meaning=meaning)
