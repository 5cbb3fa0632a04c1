"""What `picluster up` installs for lamps and button: access to the pins and LEDs, and the units that shut the node down."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.agent.install.companion import PART as AGENT
from picluster.agent.install.companion import UNIT, UNITS
from picluster.lights.boards import wiring_of
from picluster.provision.needs import Needs
from picluster.provision.node_context import NodeContext
from picluster.provision.resources import AbsentFile, Dependency, Resource, TextFile, build_managed_file
from picluster.provision.restarts import RetiredUnit, Service
from picluster.provision.udev import declare_udev_rule

BUTTON_UNITS = ("picluster-shutdown.service", "picluster-shutdown.path")
PINS_DROP_IN = f"{UNITS}/{UNIT}.d/pins.conf"
PINS_TEXT = "[Service]\nSupplementaryGroups=gpio\n"
LIGHTS_RULE = "/etc/udev/rules.d/90-picluster-lights.rules"
LEDS_TEXT = """\
SUBSYSTEM=="leds", KERNEL=="ACT|PWR|led0|led1", ACTION!="remove", \
RUN+="/bin/chgrp picluster /sys%p/brightness /sys%p/trigger", RUN+="/bin/chmod g+w /sys%p/brightness /sys%p/trigger"
"""
"""The udev rule for a Pi's onboard LEDs. Their files belong to root, and udev sets modes only below /dev."""
PINS_RULE_TEXT = 'SUBSYSTEM=="gpio", KERNEL=="gpiochip*", GROUP="picluster", MODE="0660"\n'


def packages(context: NodeContext) -> Iterator[str]:
    """Yield the GPIO library's package if the node has wired LEDs, and its system offers that package.

    Debian does not; there the LEDs stay dark, and the companion reports the reason.
    """
    if wiring_of(context.node).has_wired_leds and (context.has_raspberry_pi_os or context.facts.system == "ubuntu"):
        yield "python3-lgpio"


def companion_files(context: NodeContext) -> Iterator[Dependency]:
    """Yield the drop-in that puts the companion in the group `gpio` if the node has wired pins and Raspberry Pi OS, and
    otherwise its removal.

    On Raspberry Pi OS, that group gives access to the pins.
    """
    needs_gpio_group = wiring_of(context.node).needs_pins and context.has_raspberry_pi_os
    yield build_managed_file(AGENT, PINS_DROP_IN, PINS_TEXT) if needs_gpio_group else AbsentFile(AGENT, PINS_DROP_IN)


def resources(context: NodeContext) -> Iterator[Resource]:
    """Yield the udev rule that gives the companion the LEDs and pins, and the shutdown units if the node has a button.

    The rule covers the LEDs only on a Raspberry Pi, and the pins only if the wiring needs them on another system than
    Raspberry Pi OS. If neither applies, there is no rule. What is not needed is removed.
    """
    needs_pin_rule = wiring_of(context.node).needs_pins and not context.has_raspberry_pi_os
    if text := LEDS_TEXT * context.is_raspberry_pi + PINS_RULE_TEXT * needs_pin_rule:
        rule = build_managed_file(AGENT, LIGHTS_RULE, text)
        yield from declare_udev_rule(context, AGENT, "lights", rule, "--subsystem-match=leds", "--subsystem-match=gpio")
    else:
        yield AbsentFile(AGENT, LIGHTS_RULE)
    if wiring_of(context.node).button is not None:
        shutdown, path = (TextFile(AGENT, f"{UNITS}/{name}", context.material.units[name].encode()) for name in BUTTON_UNITS)
        yield from (shutdown, path, Service(AGENT, BUTTON_UNITS[1], (path,)))
    else:
        yield from (RetiredUnit(AGENT, name, f"{UNITS}/{name}") for name in reversed(BUTTON_UNITS))


PART = Needs(packages, companion_files, resources)
