"""An owner with two places for apps. Each step is possible at any time, and does nothing where it does not apply."""

import json
import re
import time
from dataclasses import dataclass, replace
from functools import lru_cache

from picluster.failover.configuration_step import compute_recovery_epoch
from picluster.inventory.editing import add_volume_copy_to_inventory
from picluster.volumes.remote.holdings import INVENTORY
from tests.data_safety import only_copies
from tests.data_safety.home import NAMES, SSD, parsed
from tests.data_safety.oracle import Fault, app_of
from tests.data_safety.verbs import is_broken, tag_of

KINDS = {
    "copied": 'nodes = ["pi1", "pi2"]\nkeep = "4 s"\nsize_mb = 300',
    "plain": 'nodes = ["pi1"]',
    "mounted": f'nodes = ["pi1"]\npath = "{SSD}/{{}}"',
    "disk": 'nodes = ["pi1"]\ndisks = {{ pi1 = "A" }}',
}
LARGE = 'nodes = {}\nkeep = "4 s"\ndisks = {{ {} }}'

_with_copy = lru_cache(256)(lambda text, volume, node: add_volume_copy_to_inventory(text, "home.toml", volume, "", node))


@dataclass(frozen=True)
class App:
    """All use the same image, with the same two paths in the container."""

    name: str
    kind: str
    volume: str
    tag: int = 1
    is_apart: bool = False
    """Whether its files are in a second volume, on disks."""
    was: str | None = None

    def text(self, address):
        files = f"{self.volume}-large" if self.is_apart else f"{self.volume}/files"
        lines = [f'[services.{self.name}]\nimage = "example/postgres:{self.tag}"\naddress = "{address}"']
        lines += [f'volumes = ["{self.volume}/db:/db", "{files}:/files"]']
        lines += [f"[volumes.{self.volume}]", KINDS[self.kind].format(self.volume)]
        lines += [f'was = "{self.was}"'] * (self.was is not None)
        if self.is_apart:
            nodes = NAMES[: 2 if self.kind == "copied" else 1]
            lines += [f"[volumes.{files}]", LARGE.format(json.dumps(nodes), ", ".join(f'{node} = "A"' for node in nodes))]
        return "\n".join(lines)


class Owner:
    def __init__(self, home, make_verbs, kinds):
        self.home, self.oracle, self.verbs = home, home.oracle, make_verbs(home, self.read)
        self.apps = tuple(App(name, kind, name) for name, kind in zip("ab", kinds, strict=False))
        self.epoch, self.voters, self.copies, self.real_s = 1, NAMES, [], time.time()
        self.history, self.made, self.printed = [self.apps], 0, []
        self.up()

    @property
    def text(self):
        lines = [f'[cluster]\nname = "home"\nepoch = {self.epoch}\n[quorum]\nvoters = {json.dumps(self.voters)}']
        lines += [*(f"[nodes.{name}]" for name in NAMES), '[backup]\nto = "rest:https://nas.home/home"']
        lines += [f'[addresses.web{place}]\naddress = "192.0.2.{50 + place}"' for place in range(2)]
        text = "\n".join([*lines, *(app.text(f"web{place}") for place, app in enumerate(self.apps)), ""])
        for volume, node in self.copies:
            text = _with_copy(text, volume, node) if f"[volumes.{volume}]" in text else text
        return text

    def do(self, step, *values):
        """Raises Fault."""
        self.printed = []
        set_aside = only_copies.list_set_aside(self.home)
        getattr(self, step)(*values)
        self.home.fuse = None
        self.home.live()
        if set_aside - only_copies.list_set_aside(self.home) and step not in ("new_card", "replace_node", "follow_advice"):
            raise Fault("deleted only copy", f"{step} has deleted data that was set aside")

    def read(self, line, inventory=None):
        """What the owner has read, and goes on all the same."""
        self.printed.append(line)
        installed = {app_of(service.name) for pi in self.home.agents for service in pi.inventory.services}
        for service in inventory.services if inventory else ():
            if line == f"the new volume {service.volumes[0].name} starts empty" and app_of(service.name) not in installed:
                self.oracle.give_up(app_of(service.name))
            if re.search(rf"\b{app_of(service.name)}x*\b.*(no|without a) trial", line):
                self.oracle.tried[app_of(service.name)].add(tag_of(service))
            if line.startswith(f"Roll back {service.name} (image)") or f"restarted as {service.name}. Its new image" in line:
                self.oracle.taken_back[app_of(service.name)].add(tag_of(service))

    # ── edits ───────────────────────────────────────────────────────────────────────────────────────────────────────

    def _edit(self, place, **keys):
        place %= len(self.apps)
        self.apps = tuple(replace(app, **keys) if number == place else app for number, app in enumerate(self.apps))

    def _app(self, place):
        return self.apps[place % len(self.apps)]

    def next_tag(self, place):
        self._edit(place, tag=self._app(place).tag + 1)

    def rename(self, place):
        app = self._app(place)
        self._edit(place, name=f"{app.name}x", volume=f"{app.name}x", was=None)

    def rename_service(self, place):
        self._edit(place, name=f"{self._app(place).name}x")

    def rename_volume(self, place):
        self._edit(place, volume=f"{self._app(place).volume}v", was=None)

    def swap(self, place):
        """One app goes, and another one comes."""
        self.made += 1
        self._edit(place, name=f"n{self.made}", volume=f"n{self.made}", tag=1, is_apart=False, was=None)

    def move_files(self, place):
        """To the disks, or back."""
        self._edit(place, is_apart=not self._app(place).is_apart)

    def older_inventory(self, back):
        """As on a second computer."""
        self.apps = self.history[-1 - (1 + back) % len(self.history)]

    def newest_inventory(self):
        self.apps = self.history[-1]

    # ── verbs ───────────────────────────────────────────────────────────────────────────────────────────────────────

    def up(self, limit=NAMES):
        """An owner who is asked about a rename writes the truth."""
        is_done = self.verbs.up(parsed(self.text), self.text, limit)
        if not is_done and self.verbs.knows_was and any("was = " in line for line in self.printed):
            installed = {(app_of(one.name), one.volumes[0].name) for pi in self.home.agents for one in pi.inventory.services}
            for place, app in enumerate(self.apps):
                earlier = {volume for name, volume in installed if name == app_of(app.name)}
                self._edit(place, was=None if app.volume in earlier else max(earlier, default=""))
            is_done = self.verbs.up(parsed(self.text), self.text, limit)
        if is_done and not any(is_broken(app.tag) for app in self.apps):
            self.history.append(self.apps)

    def up_on(self, place):
        self.up([NAMES[place]])

    def cut_up(self, count):
        self.home.fuse = (count * 3 + 6, None)
        self.up()

    def up_while_a_pi_dies(self, count):
        self.home.fuse = (count * 3 + 6, NAMES[1 + count % 2])
        self.up()

    def update(self, place):
        self.next_tag(place)
        self.up()

    def rollback(self, place):
        self.verbs.rollback(self._app(place).name)

    def back_up(self):
        self.verbs.night()

    def back_up_by_a_wrong_clock(self):
        self.verbs.night(skew_s=-30_000_000)

    def restore(self, place):
        self.verbs.restore(self._app(place).name)

    def cut_recover(self, count):
        self.home.fuse = (count * 5 + 3, None)
        self.recover()

    def replace_node(self, place):
        """Only with a majority of the others; otherwise `node replace` names `recover`."""
        pi = self.home.pis[NAMES[place]]
        self.read_replacement_plan(pi)
        self.home.kill(pi.name)
        if self.home.members:
            pi.new_card()
            self.verbs.add_node(self, pi.name)
            self._expect_what_is_left()

    def read_replacement_plan(self, pi):
        if pi in self.home.agents:
            only_copies.check_plan(self.home, pi, self.verbs.describe_replacement(self, pi.name))

    def recover(self, choice=0):
        """The Pis that are off stay so. If `recover` prints commands to choose from, the owner types one."""
        for pi in self.home.pis.values():
            if not pi.is_on:
                self.home.kill(pi.name)
        chosen = []
        while any(pi.is_on for pi in self.home.pis.values()):
            self.printed, self._chosen = [], chosen
            self.verbs.recover(self, chosen)
            offers = [
                found[1].split() for line in self.printed if (found := re.search(r"picluster recover (--use .*)", line))
            ]
            if not offers:
                return
            if offers[choice % len(offers)][1::2] == chosen:
                raise Fault("no progress", f"recover advises what was typed: {self.printed}")
            chosen = offers[choice % len(offers)][1::2]

    def follow_advice(self):
        """At the end all that can be repaired is, and the owner types what picluster names, without a new Pi while a
        majority is left. No app may stay down then, unless its data has no Pi."""
        home, pi1 = self.home, self.home.pis["pi1"]
        for pi in home.agents:
            self.read_replacement_plan(pi)
        home.has_nas = True
        pi1.plug(True)
        pi1.mount(True)
        for pi in home.pis.values():
            pi.is_on, pi.is_full = not pi.is_dead, False
        if not any(pi.is_on for pi in home.pis.values()):
            pi1.new_card()
        self.newest_inventory()
        said = []
        for verb in (self.recover, self.up, self.recover):
            verb()
            said, self.printed = [*said, *self.printed], []
            home.live()
        if any("--any-version" in line for line in said):
            self.verbs.takes_any_version = True
            for service in parsed(self.text).services:
                self.read(f"Roll back {service.name} (image)", parsed(self.text))
            self.recover()
        self.printed = said
        newest = max(home.agents, key=lambda pi: pi.at(INVENTORY).stat().st_mtime)
        for service in (service for service in newest.inventory.services if not home.runs_on(service.name)):
            for pi in (pi for pi in home.agents if service.name in pi.tags):
                self.read(f"Roll back {service.name} (image), without a trial", pi.inventory)
            self.verbs.accept_version(service)
            home.live()
            if not home.runs_on(service.name) and not any(
                re.match(rf"\s*{service.name}: it is waiting for a new", line) for line in said
            ):
                raise Fault("no way on", f"{service.name} stays down")

    def agree_to_recovery(self, lines):
        """Nothing newer may be passed over, unless the owner has chosen; and a promise holds."""
        self._expect_what_is_left()
        for line in lines:
            self.read(line)
            if (found := re.match(r"\s*(\w+): .*at most", line)) and (app := app_of(found[1])) in self.oracle.last:
                self.oracle.agree_to_loss(app, self.oracle.last[app], "more lost than promised")
            if self._chosen and (found := re.match(r"\s*(\w+): it continues .*, which may be empty", line)):
                self.oracle.give_up(app_of(found[1]))
            if found := re.match(r"A disk on \w+ also holds the volume (\w+?)v*\b", line):
                self.oracle.agree_to_loss(app_of(found[1]))
            if line.startswith("There are also backups of"):
                for name in re.split(r", | and ", line.split(" of ")[1].partition(".")[0]):
                    self.oracle.agree_to_loss(app_of(name))
        for name, _, source in (choice.partition("=") for choice in self._chosen):
            self.oracle.give_up(app_of(name)) if "empty" in source else self.oracle.agree_to_loss(app_of(name))

    def _expect_what_is_left(self):
        for app in self.oracle.last:
            number, kind = self.home.newest_left(app)
            if number < self.oracle.floor[app][0] or self.oracle.floor[app][0] == self.oracle.last[app]:
                self.oracle.agree_to_loss(app, number, f"{kind} is passed over")
            self.oracle.files_left[app] = self.home.newest_left(app, of_files=True)[0]

    def note_recovery(self, voters, copies):
        """What `recover` writes into the inventory."""
        if voters:
            self.epoch, self.voters = compute_recovery_epoch(self.epoch, self.home.now_s), voters
        self.copies += copies

    # ── life ────────────────────────────────────────────────────────────────────────────────────────────────────────

    def delete_files(self, place):
        self.home.shrunk.add(app_of(self._app(place).name))

    def switch(self, place):
        pi = self.home.pis[NAMES[place]]
        pi.is_on = not pi.is_on and not pi.is_dead

    def die(self, place):
        self.home.kill(NAMES[place])

    def surge(self, survivor):
        """Only a Pi that was off survives it."""
        for pi in self.home.pis.values():
            if pi.name != NAMES[survivor]:
                self.home.kill(pi.name)
            pi.is_on = not pi.is_dead

    def new_card(self, place):
        self.home.pis[NAMES[place]].new_card()

    def fill_card(self, place):
        self.home.pis[NAMES[place]].is_full = not self.home.pis[NAMES[place]].is_full

    def plug_disk(self):
        self.home.pis["pi1"].plug(not self.home.pis["pi1"].is_plugged)

    def mount_disk(self):
        self.home.pis["pi1"].mount(not self.home.pis["pi1"].at(SSD).is_symlink())

    def switch_nas(self):
        self.home.has_nas = not self.home.has_nas


PLACES, PIS, COUNTS = range(2), range(3), range(8)
STEPS = {
    **dict.fromkeys(("next_tag", "rename", "rename_volume", "swap", "move_files", "update", "rollback", "restore"), PLACES),
    **dict.fromkeys(("delete_files", "older_inventory", "rename_service"), PLACES),
    **dict.fromkeys(("up_on", "replace_node", "switch", "die", "surge", "new_card", "fill_card", "recover"), PIS),
    **dict.fromkeys(("cut_up", "cut_recover", "up_while_a_pi_dies"), COUNTS),
    **dict.fromkeys(("up", "back_up", "back_up_by_a_wrong_clock", "newest_inventory", "plug_disk", "mount_disk"), None),
    "switch_nas": None,
}
"""With the values that each takes."""
