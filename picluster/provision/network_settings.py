"""The part `network` of the wanted state: kernel settings for floating addresses, Wi-Fi settings for discovery, and
copies of netplan's files.

NetworkManager needs no settings for the address itself (docs/reference/failover-rules.md). A guest is not changed.
"""

from __future__ import annotations

from collections.abc import Iterator

from picluster.provision.node_context import COMMAND_LINE, NETPLAN_PACKAGE, NodeContext
from picluster.provision.remote.steps.system import Run
from picluster.provision.remote.steps.units import ChangeUnit
from picluster.provision.resources import Dependency, KernelParameters, Resource, TextFile, build_managed_file
from picluster.provision.restarts import Effect
from picluster.provision.settings import Sysctl
from picluster.provision.software.standalone import build_standalone_program

PART = "network"
SYSCTLS = {
    # Only the interface that has an address answers ARP for it, and not another one in the same network.
    "net.ipv4.conf.all.arp_ignore": "1",
    # No other interface uses the address as its source either.
    "net.ipv4.conf.all.arp_announce": "2",
    # When an interface loses an address, its other addresses in the subnet stay.
    "net.ipv4.conf.all.promote_secondaries": "1",
}
"""linux/Documentation/networking/ip-sysctl.rst; `all` includes interfaces that appear later."""
SYSCTL_FILE = "/etc/sysctl.d/90-picluster-network.conf"
NETWORK_MANAGER_DROP_IN = "/etc/NetworkManager/conf.d/zz-picluster.conf"
"""Read after Debian's default-wifi-powersave-on.conf: the later file wins (man 5 NetworkManager.conf)."""
POWER_SAVE_OFF = "[connection-picluster]\nmatch-device=type:wifi\nwifi.powersave=2\n"
UDEV_RULE = "/etc/udev/rules.d/90-picluster-wifi.rules"
UDEV_TEXT = 'ACTION=="add", SUBSYSTEM=="net", KERNEL=="wl*", RUN+="/usr/sbin/iw dev %k set power_save off"\n'
COUNTRY_WORD = "cfg80211.ieee80211_regdom="
COUNTRY_FILE = "/etc/modprobe.d/picluster-wifi.conf"
NETPLAN_PROGRAM = "picluster.provision.netplan.system.program"
NETPLAN_SCRIPT = "/usr/local/libexec/picluster-netplan"
NETPLAN_DROP_IN = "/etc/systemd/system/NetworkManager.service.d/picluster-netplan.conf"
NETPLAN_TEXT = f"""[Service]
ExecStartPre=-+{NETPLAN_SCRIPT} before /etc/netplan /var/lib/picluster/netplan
ExecStartPost=-+{NETPLAN_SCRIPT} after /etc/netplan /var/lib/picluster/netplan
"""
"""With `-`, a failure does not keep the network down. `+` lifts the unit's sandbox (man 5 systemd.service)."""


def resources(context: NodeContext) -> Iterator[Resource]:
    """Yield a node's network settings: ARP settings if it may hold a floating address, and Wi-Fi settings if it has Wi-Fi. A
    guest machine gets none."""
    if context.is_guest:
        return
    if context.is_candidate:
        yield build_managed_file(PART, SYSCTL_FILE, "".join(f"{name} = {value}\n" for name, value in SYSCTLS.items()))
        yield from (Sysctl(PART, name, value) for name, value in SYSCTLS.items())
    if context.wireless_interfaces:
        yield from _declare_wifi_country(context)
        yield from _declare_power_saving_off(context)
    if context.has_network_manager and NETPLAN_PACKAGE in context.facts.packages:
        yield TextFile(PART, NETPLAN_SCRIPT, build_standalone_program(NETPLAN_PROGRAM).encode(), 0o755)
        yield build_managed_file(PART, NETPLAN_DROP_IN, NETPLAN_TEXT)


def packages(context: NodeContext) -> Iterator[str]:
    """Yield the packages that the network settings need, which is `iw` on a node with Wi-Fi."""
    if context.wireless_interfaces and not context.is_guest:
        yield "iw"


def _declare_wifi_country(context: NodeContext) -> Iterator[Resource]:
    """Yield the resources that set the Wi-Fi country, if the inventory names one. Without a country, Wi-Fi stays off on a
    Pi."""
    country = context.inventory.system.wifi_country
    if not country:
        return
    persistent_setting: Dependency
    if COMMAND_LINE in context.facts.files:
        persistent_setting = KernelParameters(PART, COMMAND_LINE, (f"{COUNTRY_WORD}{country}",), instead_of=COUNTRY_WORD)
    else:
        persistent_setting = build_managed_file(PART, COUNTRY_FILE, f"options cfg80211 ieee80211_regdom={country}\n")
    yield persistent_setting
    radio_on_steps = (Run("nmcli", "radio", "wifi", "on"),) if context.has_network_manager else ()
    yield Effect(
        PART,
        "Wi-Fi country",
        "is not in effect",
        "wifi-country",
        (persistent_setting,),
        (Run("iw", "reg", "set", country), *radio_on_steps),
    )


def _declare_power_saving_off(context: NodeContext) -> Iterator[Resource]:
    """Yield the resources that switch Wi-Fi power saving off. With it on, a Pi loses multicast packets, and so mDNS."""
    switch_off_steps = [
        Run("iw", "dev", interface.name, "set", "power_save", "off")
        for interface in context.facts.interfaces
        if interface.wireless and interface.up
    ]
    persistent_setting: TextFile
    if context.has_network_manager:
        persistent_setting = build_managed_file(PART, NETWORK_MANAGER_DROP_IN, POWER_SAVE_OFF)
        steps = (ChangeUnit("NetworkManager.service", state="reloaded"), *switch_off_steps)
    else:
        persistent_setting = build_managed_file(PART, UDEV_RULE, UDEV_TEXT)
        steps = (Run("udevadm", "control", "--reload"), *switch_off_steps)
    yield persistent_setting
    yield Effect(PART, "Wi-Fi power saving", "is on", "wifi-power-save", (persistent_setting,), steps)
