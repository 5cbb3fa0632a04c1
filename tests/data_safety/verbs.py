"""`up`, `rollback`, `backup` and `restore`: picluster's planners decide, and the model carries that out."""

import os
from dataclasses import replace
from types import SimpleNamespace

from picluster.backup.commands import chosen_version
from picluster.backup.restoring import choose_target_volumes
from picluster.backup.versions import Version as Backup
from picluster.backup.versions import flag_possible_loss, order_versions
from picluster.controller.edits.guard import EditGuard
from picluster.controller.edits.holdings import request_holdings, runners
from picluster.controller.plan.node_results import add_update_results
from picluster.controller.plan.report import Report
from picluster.core.model.serialization import to_plain
from picluster.errors import BackupError, PiclusterError, ProvisionError, VolumeError
from picluster.inventory.groups import group_services_by_data
from picluster.provision.facts import Facts
from picluster.provision.node_context import NodeImage
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.pool import NodePool
from picluster.provision.plan import NodePlan, Plan
from picluster.services.install.service_resources import LIST, unit_entry
from picluster.services.updates.record import TrialEnding, TrialResult
from picluster.services.updates.rollout import Rollout, UpdateOutcome
from picluster.services.updates.versions import GroupVersion, ServiceContent
from picluster.volumes.remote import holdings
from picluster.volumes.system.data_versions import MARK
from tests.controller.shells import Heard, agents_of
from tests.data_safety import only_copies, oracle
from tests.data_safety.home import NAMES, copy_folder
from tests.data_safety.oracle import Fault, app_of


def tag_of(service):
    return int(service.container.image.rpartition(":")[2])


def is_broken(tag):
    """Such a version migrates the data, and fails."""
    return tag % 3 == 0


class Updates(Rollout):
    """With the nodes' program for updates."""

    def __init__(self, home, pool, inventory):
        super().__init__(pool, inventory, "me", lambda _s: None)
        self.home, self.cluster = home, agents_of(SimpleNamespace(snapshot=home.snapshot, ask=lambda *_: None))
        self.cluster.make_stage_reporter = lambda _node: lambda _text: None

    def fetch_snapshot(self, nodes):
        return self.home.snapshot() if nodes else None

    def _fetch_installed_digest(self, group, name):
        return self.home.pis[name].version(group.name).digest * self.home.pis[name].is_on

    def send(self, node, pi, request):
        return request.read_result(self.call(node, pi, *request.arguments()))

    def call(self, _node, pi, do, name, *words):
        if do == "finish":
            offer = pi.offers.pop(name, None)
            if offer and words[0] != "old":
                pi.install(name, offer.tag, offer.version)
            return True
        if name not in pi.running:
            return to_plain(TrialResult(TrialEnding.IDLE, notes=(f"{name} is not running, so it had no trial",)))
        offer, service = pi.offers.pop(name), pi.running[name]
        if is_broken(offer.tag) or offer.data:
            only_copies.set_aside(self.home, pi, service, "update-" if is_broken(offer.tag) else "rolled-back-")
        if is_broken(offer.tag):
            return to_plain(TrialResult(TrialEnding.UNDONE, "it keeps crashing"))
        before = [oracle.read(folder) for folder in self.home.folders(pi, service)]
        pi.previous[name] = SimpleNamespace(tag=pi.tags[name], version=pi.version(name), data=before, after=offer.version)
        for folder, data in zip(self.home.folders(pi, service), offer.data or before, strict=True):
            oracle.write(folder, data)
        self.home.oracle.tried[app_of(name)].add(offer.tag)
        self.home.oracle.sees(app_of(name), offer.tag, offer.data or before)
        pi.install(name, offer.tag, offer.version)
        for volume in service.volumes:
            os.setxattr(pi.data(volume), MARK, offer.version.mark.encode())
        self.home.write(pi, service)
        return to_plain(TrialResult(TrialEnding.PROVEN))


class History:
    """The NAS, as `up` asks it. The owner's computer has no marker of data."""

    def __init__(self, home):
        self.home, self.is_first_setup = home, not home.oracle.number

    def has_versions(self, _place, _nodes):
        if not self.home.has_nas:
            raise BackupError("the NAS does not answer")
        return bool(self.home.versions)

    def record_data(self):
        pass


class Verbs:
    """`say` gets each line that is printed."""

    def __init__(self, home, say):
        self.home, self.say, self.takes_any_version = home, say, False

    def pool(self):
        return NodePool(self.home.open, Heard().prompts())

    def holdings(self, pi, paths=()):
        return send(pi, request_holdings(list(paths)))

    def up(self, inventory, text, limit=NAMES, *, only=(), updates=True, shows=True, **more):
        """Returns whether the nodes that answer have got it. `more` is for the guard."""
        home, self.meanings, self.failed, self.updated, ready = self.home, [], [], [], []
        reached = [name for name in limit if home.pis[name].is_on]
        problems = {name: "no answer" if name not in reached else "too full" * home.pis[name].is_full for name in limit}
        more = {"history": History(home), **more}
        with self.pool() as pool:
            guard = EditGuard(inventory, text, pool, "me", pause=lambda _s: None, cluster=lambda *_: agents_of(home), **more)
            try:
                plan = guard.review(
                    Plan(tuple(NodePlan(name, problem=why) for name, why in problems.items())), reached, only
                )
                for refusal in plan.refusals:
                    self.say(f"{refusal.reason}. {refusal.way}")
                if plan.refusals:
                    return False
                ready = [home.pis[node.node] for node in plan.nodes if not node.problem]
                changes = {} if only else {pi: dict(self._changes(pi, inventory)) for pi in ready}
                back = [name for some in changes.values() for change in some.values() for name in change.goes_back]
                for line in (
                    (*plan.notices, *filter(None, self.meanings), *(f"Roll back {name}?" for name in back if updates))
                    if shows
                    else ()
                ):
                    self.say(line, inventory)
                guard.begin()
                ready = [pi for pi in ready if self._apply(pi, inventory, text, changes.get(pi))]
                if updates:
                    self._update(Updates(home, pool, inventory), inventory, {pi: changes.get(pi, {}) for pi in ready})
                self.after_updates(guard)
                troubles = guard.end([pi.name for pi in ready])
                home.live()
                self.after_up(guard)
            except PiclusterError as error:
                troubles = (str(error),)
        for trouble in troubles:
            self.say(trouble)
        return bool(ready) and not troubles

    def after_updates(self, guard):
        """`failed` and `updated` have names of services."""

    def choose_newest(self, service):
        return chosen_version.VersionChoice(service)

    def stamp_of(self, change):
        return change.new.stamp

    def report_of(self, ending):
        return add_update_results(Report((), 0.0), [ending])

    def after_up(self, guard):
        """When the services have answered."""

    def _changes(self, pi, inventory):
        stamps = {file.name: file.read_text() for file in pi.stamps.iterdir()}
        facts = Facts(stamps={**stamps, LIST: "\n".join(unit_entry(f"container-{name}.service") for name in pi.tags)})
        for group in group_services_by_data(
            [service for service in inventory.services if pi.name in runners(inventory, service)]
        ):
            [service] = group.services
            image = NodeImage(service.container.image, "", b"", f"tag {tag_of(service)}", ())
            context = SimpleNamespace(facts=facts, now_s=self.home.now_s, file_text=lambda _path: "")
            context.material = SimpleNamespace(inventory_text=b"")
            for change in GroupVersion(
                "services", group, {service.name: ServiceContent((), image, True)}, context
            ).plan_changes(facts):
                if change.version:  # the others only record ports
                    self.meanings.append(change.meaning)
                    yield service.name, change.version

    def _apply(self, pi, inventory, text, changes):
        try:
            self.home.tick(pi)
        except PiclusterError:
            return False
        self.write_inventory(pi, text)
        if changes is None:
            return True
        here = {service.name: service for service in inventory.services if pi.name in runners(inventory, service)}
        pi.tags = {name: tag for name, tag in pi.tags.items() if name in here}
        for name, service in here.items():
            for volume in service.volumes:
                pi.at(volume.path).mkdir(parents=True, exist_ok=True)
            if name in changes and not changes[name].changed:
                pi.install(name, tag_of(service), self.stamp_of(changes[name]))
                pi.running.pop(name, None)
            pi.tags.setdefault(name, tag_of(service))
        return True

    def write_inventory(self, pi, text):
        pi.at(holdings.INVENTORY).write_text(text)
        self.home.now_s += 1
        os.utime(pi.at(holdings.INVENTORY), (self.home.now_s, self.home.now_s))

    def _update(self, rollout, inventory, changes):
        for group in group_services_by_data(inventory.services):
            name, tag = group.name, tag_of(group.services[0])
            offers = {pi: self.stamp_of(some[name]) for pi, some in changes.items() if name in some and some[name].changed}
            for pi, version in offers.items():
                number = max(other.number for other in offers.values())
                pi.offers[name] = SimpleNamespace(tag=tag, version=replace(version, number=number, update="id"), data=None)
            if offers:
                ending = UpdateOutcome((name,), "id")
                self.decide(rollout, group, offers, ending)
                (self.updated if ending.updated else self.failed).append(name)
                report = self.report_of(ending)
                lines = (*report.updates, *report.troubles)
                if f"✓ {name} updated" in lines and tag not in self.home.oracle.tried[app_of(name)]:
                    raise Fault("untrue ✓", f"version {tag} of {name} is called updated, and had no trial")
                for line in lines:
                    self.say(line, inventory)
                for pi in (pi for pi in offers if pi.tags[name] == tag):
                    pi.running.pop(name, None)

    def decide(self, rollout, group, offers, ending):
        rollout.try_and_conclude(group, [pi.name for pi in offers], ending, rehearses=False)

    def rollback(self, name):
        """With its data. Returns whether that was done."""
        holder = self.home.runs_on(name)
        last = holder.previous.get(name) if holder else None
        if last is None or last.after.digest != holder.version(name).digest:
            return False
        self.home.oracle.agree_to_loss(app_of(name))
        [group] = group_services_by_data([holder.running[name]])
        pis = [pi for pi in self.home.members if pi.version(name).digest == last.after.digest and name in pi.tags]
        for pi in pis:
            version = self.reversed_version(pi.version(name), last.version, int(self.home.now_s) + 1)
            pi.offers[name] = SimpleNamespace(tag=last.tag, version=version, data=last.data)
        with self.pool() as pool:
            rollout = Updates(self.home, pool, holder.inventory)
            rollout.try_and_conclude(
                group, [pi.name for pi in pis], UpdateOutcome((name,), "id"), rehearses=False, follows=True
            )
        holder.previous.pop(name)
        return True

    def versions(self, name):
        """Raises ProvisionError."""
        if not self.home.has_nas:
            raise ProvisionError("the NAS does not answer")
        return order_versions((version for version in self.home.versions if version.service == name), self.home.now_s)

    def back_up(self, pi, service, *, skew_s=0, before_restore=False):
        home, before = self.home, self.versions(service.name)
        contents, number = [], max((version.number for version in before), default=0) + 1
        key = f"{len(home.versions) + 0xBAC0:08x}" * 8
        for volume in service.volumes:
            found = [oracle.read(file.parent) for file in pi.data(volume).rglob(oracle.FILE)]
            content = self.content(pi, service, volume, len(found), sum(data.size for data in found), before)
            contents.append(flag_possible_loss(content, before, home.now_s))
            copy_folder(pi.data(volume), home.directory / "nas" / key / volume.path.lstrip("/"))
        paths, made_s = tuple(volume.path for volume in service.volumes), home.now_s + 1 + skew_s
        home.versions.append(Backup(key, service.name, made_s, paths, before_restore, number, contents=tuple(contents)))

    def night(self, skew_s=0):
        """Each Pi backs up what runs there, and folders that no other Pi has."""
        for pi in self.home.agents if self.home.has_nas else ():
            for service in (service for service in pi.inventory.services if service.name in pi.tags):
                is_own = all(not volume.is_copied and pi.at(volume.path).is_dir() for volume in service.volumes)
                if service.name in pi.running or (is_own and self.may_back_up(pi, service)):
                    self.back_up(pi, service, skew_s=skew_s)

    def restore(self, name):
        """Where it runs. Returns whether that was done."""
        pi = self.home.runs_on(name)
        try:
            version = chosen_version.select_version(self.versions(name), self.choose_newest(name), replaces=True)
            if pi is not None:
                self.replace_data(pi, pi.running[name], version, chosen=True)
        except PiclusterError as error:
            self.say(str(error))
            return False
        return pi is not None

    def replace_data(self, pi, service, version, *, chosen=False, into=None):
        """Raises PiclusterError."""
        home, contents = self.home, {content.path: content for content in version.contents}
        targets = choose_target_volumes(service, version, into)
        if chosen and (len(targets) < len(service.volumes) or len(version.paths) > len(targets)):
            raise VolumeError("the owner does not restore a part")
        self.check_restore(pi, service, version)
        for path, volume in targets.items():
            if volume.is_copied:
                home.open_volume(pi, volume, identity=contents[path].identity if home.is_lost(pi, volume) else "")
        if chosen:
            home.oracle.agree_to_loss(app_of(service.name))
        pi.running.pop(service.name, None)
        for path, volume in targets.items():
            with self.restoring(pi, service, volume, contents[path]):
                copy_folder(home.directory / "nas" / version.id / path.lstrip("/"), pi.data(volume))
            if volume.is_copied:
                home.send(pi, volume)
