"""`recover` and `node replace` as 0.4.0 has them, and what else differs there. It runs with that release's package."""

from argparse import Namespace
from contextlib import nullcontext, suppress
from dataclasses import replace

from picluster.backup.commands.chosen_services import known_services
from picluster.backup.versions import Content
from picluster.controller.edits.verdict import needs_up
from picluster.controller.plan.report import Report
from picluster.controller.plan.up import _with_endings
from picluster.controller.recovery.decision import Found, Source, decide
from picluster.controller.recovery.text import findings
from picluster.errors import PiclusterError
from picluster.provision.versions import Version
from tests.data_safety.home import parsed
from tests.data_safety.verbs import Verbs


class ReleasedVerbs(Verbs):
    knows_was = False

    def __init__(self, home, say):
        super().__init__(home, say)
        self.awaited = set()

    def content(self, pi, _service, volume, files, size, _before):
        return Content(volume.path, files, size, pi.holding(volume).lineage.identity if volume.is_copied else "")

    def may_back_up(self, _pi, _service):
        return True

    def check_restore(self, _pi, _service, _version):
        """Any version is restored."""

    def restoring(self, *_):
        return nullcontext()

    def choose_newest(self, service):
        return Namespace(service=service, at=None, id="")

    def stamp_of(self, change):
        return change.version

    def report_of(self, ending):
        return _with_endings(Report((), 0.0), [ending])

    def reversed_version(self, present, before, number):
        earlier = (*present.parts, *present.earlier)
        return Version(number, before.digest, "back", present.services, present.volumes, before.parts, earlier)

    def accept_version(self, _service):
        """Any version that was installed later starts."""

    def push(self, text):
        if any(needs_up(pi.inventory, parsed(text)) for pi in self.home.agents):
            return False
        for pi in self.home.agents:
            self.write_inventory(pi, text)
        return True

    def add_node(self, owner, name):
        inventory = parsed(owner.text)
        if self.push(owner.text):
            plain = (one for one in inventory.services if any(not v.is_copied and name in v.nodes for v in one.volumes))
            self.awaited |= {(service.name, name) for service in plain}
            self.up(inventory, owner.text, [name], shows=False)

    def recover(self, owner, _choices=()):
        home, inventory, self.home.fuse = self.home, parsed(owner.text), None
        nodes = {pi.name: self.holdings(pi) for pi in home.pis.values() if pi.is_on}
        running = frozenset(name for pi in home.pis.values() for name in pi.running)
        found = Found(inventory, known_services(inventory, ()), nodes, running, frozenset(self.awaited))
        newest = {}
        for service in found.services if home.has_nas else ():
            if versions := self.versions(service.name):
                newest[service.name] = max(reversed(versions), key=lambda version: not version.marks)
        if any(rescue.source in (Source.OLDER_COPY, Source.BACKUP) for rescue in decide(found).rescues):
            backups = {(name, pi.name): version for name, version in newest.items() for pi in home.agents}
            found = replace(found, backups=backups, now_s=owner.real_s)
        decision = decide(found)
        owner.agree_to_recovery(list(findings(found, decision)))
        if not (decision.voters or decision.work or found.fresh or found.behind):
            return
        if any(volume.disks and len(volume.nodes) == 1 for rescue in decision.work for volume in rescue.new_copies):
            return  # it ends with a mistake in the inventory that it would write
        self.awaited |= {(rescue.service.name, rescue.node) for rescue in decision.work if rescue.source is Source.BACKUP}
        owner.note_recovery(decision.voters, [(v.name, rescue.node) for rescue in decision.work for v in rescue.new_copies])
        if (decision.voters or found.behind) and not self.push(owner.text):
            return
        home.stopped |= {rescue.service.name for rescue in decision.work}
        if not self.up(parsed(owner.text), owner.text, list(nodes), shows=False):
            return
        for rescue in decision.work:
            with suppress(PiclusterError, LookupError):
                self._rescue(rescue, newest)

    def _rescue(self, rescue, newest):
        home, pi, name = self.home, self.home.pis[rescue.node], rescue.service.name
        service = {service.name: service for service in (pi.inventory.services if pi.inventory else ())}[name]
        for volume in rescue.accepted:
            home.open_volume(pi, volume, accepts=True)
        if rescue.source is Source.BACKUP:
            self.replace_data(pi, service, newest[name])
        self.awaited.discard((name, pi.name))
        home.stopped.discard(name)
