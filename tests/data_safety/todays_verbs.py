"""`recover` and `node replace` by today's procedure, and the marks that starts, backups and restores read and write."""

from contextlib import contextmanager
from dataclasses import replace

from picluster.backup.restoring import choose_target_volumes
from picluster.backup.system.data_stamps import DataStamps
from picluster.backup.versions import VolumeContent
from picluster.controller.cluster.commands.node_replace import describe_other_losses
from picluster.controller.cluster.installed_inventory import find_installed_services
from picluster.controller.edits.remote.carry import release_units
from picluster.controller.edits.verdict import find_service_needing_up
from picluster.controller.recovery import procedure
from picluster.controller.recovery.decision import has_steps
from picluster.controller.recovery.plan_description import describe_node_replacement, describe_recovery_plan
from picluster.controller.recovery.surviving_state import (
    CANNOT_LIST_YET,
    add_repository_listing,
    build_holdings_request,
    build_surviving_state,
)
from picluster.errors import BackupError, PiclusterError, ProvisionError
from picluster.inventory.stored import StoredInventory
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.requests import call
from picluster.provision.versions import CONSENT, Version
from picluster.volumes.edit_steps import request_awaiting
from picluster.volumes.remote import folders
from picluster.volumes.remote.holdings import RECORDS
from picluster.volumes.rules.uncopied_folders import list_uncopied_volumes
from picluster.volumes.system.btrfs import VolumeFiles
from picluster.volumes.system.folder_gate import check_and_mark_folders
from tests.data_safety.home import PLACE, parsed
from tests.data_safety.oracle import app_of
from tests.data_safety.verbs import Updates, Verbs


class CopiedAtOnce(VolumeFiles):
    def has_changes_since(self, _volume, _name):
        return False


class TodaysVerbs(Verbs):
    knows_was = True

    def __init__(self, home, say):
        super().__init__(home, say)
        home.admits = self._admits
        self._has_marker = False

    def _admits(self, pi, service):
        paths = {volume.name: volume.path for volume in list_uncopied_volumes([service], pi.name)}
        return not paths or check_and_mark_folders(pi.node, service.name, paths) is None

    def _stamps(self, pi):
        return DataStamps(pi.node, lambda volume: pi.holding(volume).lineage.identity, CopiedAtOnce(pi.at(PLACE)))

    def up(self, *arguments, **more):
        """If no card with a record is left, the owner uses a computer with the marker of data, or one without, by turns."""
        is_all_new = all(pi.is_dead or not pi.at(RECORDS).exists() for pi in self.home.pis.values())
        has_marker = self._has_marker and is_all_new and len(self.home.versions) % 2 == 0
        is_done = super().up(*arguments, **{"expects_data": has_marker, **more})
        self._has_marker |= is_done
        return is_done

    def accept_version(self, service):
        for pi in self.home.agents:
            if service.name in pi.tags:
                pi.install(
                    service.name, pi.tags[service.name], replace(pi.version(service.name), number=int(self.home.now_s))
                )
            for volume in service.volumes:
                (pi.stamps / CONSENT.format(volume.name)).write_text(pi.version(service.name).digest)

    def after_updates(self, guard):
        guard.notes.record_undone_updates(self.failed, self.updated)

    def after_up(self, guard):
        for trouble in guard.notes.mark_folders_with_data(has_updated=bool(self.meanings)):
            self.say(trouble)

    def decide(self, rollout: Updates, group, offers, ending):
        digests = {version.digest for version in offers.values()}
        rollout.try_and_conclude(group, [pi.name for pi in offers], ending, rehearses=False, digests=digests)

    def reversed_version(self, present, before, number):
        earlier = (*present.parts, *present.earlier)
        return Version(
            number, before.digest, "back", present.services, present.volumes, before.parts, earlier
        ).record_predecessors(present)

    def may_back_up(self, pi, service):
        try:
            self._stamps(pi).check_present(service)
        except BackupError:
            return False
        return True

    def content(self, pi, service, volume, files, size, before):
        return self._stamps(pi).stamp_content(
            service, _as_mounted(pi, volume), VolumeContent(volume.path, files, size), before
        )

    def check_restore(self, pi, service, version):
        if untried := self._stamps(pi).check_restore(service, version, is_agreed=self.takes_any_version):
            self.say(untried)
            self.home.oracle.tried[app_of(service.name)].add(pi.tags[service.name])  # its inventory may name another

    @contextmanager
    def restoring(self, pi, service, volume, content):
        """A swap leaves the folder's own mark."""
        mark = folders.read_folder_mark(pi.data(volume))
        yield
        folders.write_folder_mark(pi.data(volume), mark)
        self._stamps(pi).stamp_restored_data(service, _as_mounted(pi, volume), content, self.versions(service.name))

    def push(self, inventory, content):
        """Raises ProvisionError."""
        if any(find_service_needing_up(pi.inventory, inventory) for pi in self.home.agents):
            raise ProvisionError("it lacks an edit. Apply that first: picluster up")
        for pi in self.home.agents:
            self.write_inventory(pi, content.decode())

    def describe_replacement(self, owner, name):
        installed = find_installed_services(map(self.holdings, self.home.agents), owner.text.encode())
        inventory = installed.merge_into(parsed(owner.text), owner.text.encode())[0]
        with self.pool() as pool:
            return [
                *describe_node_replacement(inventory, name, lambda _app: ""),
                *describe_other_losses(pool, inventory, name),
            ]

    def add_node(self, owner, name):
        installed = find_installed_services(map(self.holdings, self.home.agents), owner.text.encode())
        inventory, content = installed.merge_into(parsed(owner.text), owner.text.encode())
        try:
            self.push(inventory, content)
        except ProvisionError as error:
            self.say(str(error))
        else:
            self.up(inventory, content.decode(), [name], expects_data=True)

    def recover(self, owner, choices=()):
        try:
            outcome = procedure.recover(Actions(self, owner, dict(choice.split("=") for choice in choices)))
        except PiclusterError as error:
            self.say(f"✗ {error}")
        else:
            for failure in outcome.failures:
                self.say(f"✗ {failure}")


def _as_mounted(pi, volume):
    """A copied volume is not mounted at its path here."""
    return replace(volume, path=f"{PLACE}/{volume.name}/live") if volume.is_copied and pi.top(volume) else volume


class Actions:
    def __init__(self, verbs, owner, choices):
        self.verbs, self.owner, self.home, self.choices = verbs, owner, verbs.home, choices

    def _merged(self):
        return self.installed.merge_into(parsed(self.owner.text), self.owner.text.encode())

    def _pi(self, name):
        """The connection may break before any step."""
        self.home.tick(self.home.pis[name])
        return self.home.pis[name]

    def survey(self):
        home = self.home
        self.installed = find_installed_services(map(self.verbs.holdings, home.agents), self.owner.text.encode())
        inventory = self._merged()[0]
        nodes = {pi.name: send(pi, build_holdings_request(inventory, pi.name)) for pi in home.pis.values() if pi.is_on}
        found = build_surviving_state(parsed(self.owner.text), inventory, self.installed, nodes, self.choices)
        listed = dict.fromkeys(nodes, CANNOT_LIST_YET)
        for pi in (pi for pi in home.agents if any(not one.describe_missing_data(pi.name) for one in inventory.services)):
            known = home.has_nas and {service.name: self.verbs.versions(service.name) for service in found.services}
            listed[pi.name] = known or "the NAS does not answer"
        former = tuple({one.service for one in home.versions if home.has_nas} - {one.name for one in found.services})
        running = frozenset(name for pi in home.pis.values() for name in pi.running)
        return replace(add_repository_listing(found, listed, also=False), running=running, now_s=home.now_s, former=former)

    def confirm_plan(self, found, decision):
        self.owner.agree_to_recovery(list(describe_recovery_plan(found, decision)))
        return has_steps(found, decision)

    def hold_services(self, held, released):
        for name in {*held, *released}:
            send(self._pi(name), request_awaiting("recover", held.get(name, ()), released.get(name, ())))

    def _up(self, names, only, lost):
        inventory, content = self._merged()
        more = {"lost": frozenset(lost), "expects_data": True, "is_recovery": True}
        is_done = self.verbs.up(inventory, content.decode(), names, only=only, updates=False, shows=False, **more)
        if not is_done or any(self.home.pis[name].is_full and not self.home.pis[name].inventory for name in names):
            raise ProvisionError("Then run picluster recover again")

    def finish_edit(self, found):
        self._up(
            [name for name in found.nodes if name not in found.fresh_nodes], (), (*found.silent_nodes, *found.fresh_nodes)
        )

    def drop_journals(self, nodes):
        for name in nodes:
            send(self._pi(name), call(release_units, "recover", ()))

    def write_inventory(self, found, decision):
        copies = [(volume.name, rescue.node) for rescue in decision.rescues_with_work for volume in rescue.new_copies]
        self.owner.note_recovery(decision.voters, copies)
        for volume, node in copies if self.installed.text else ():
            self.installed = replace(
                self.installed, text=StoredInventory.read(self.installed.text).with_volume_copy(volume, "", node).to_text()
            )
        if decision.voters or found.outdated_nodes:
            self.verbs.push(*self._merged())
            self.home.live()

    def set_up(self, found, *, with_services):
        self._up(list(found.nodes), () if with_services else ("agent",), found.silent_nodes)
        return ()

    def stop(self, service):
        self.home.ask(None, {"do": "stop-service", "service": service})

    def start(self, service):
        self.home.ask(None, {"do": "start-service", "service": service})

    def move_address(self, _address, node):
        self._pi(node)

    def accept(self, volume, node):
        if volume.is_copied:
            self.home.open_volume(self._pi(node), volume, accepts=True)
        else:
            folders.claim_folder(self._pi(node).node, volume.path, anew=True)

    def start_empty(self, volume, node):
        if not volume.is_copied:
            self.accept(volume, node)
        elif self.home.is_lost(self._pi(node), volume):
            self.home.open_volume(self.home.pis[node], volume, identity=f"empty{self.home.oracle.number}")
        else:
            raise ProvisionError("its data is not lost, so it is not started empty")

    def restore(self, _found, rescue):
        left = {
            path: ""
            for path, volume in choose_target_volumes(rescue.service, rescue.version).items()
            if volume in rescue.kept
        }
        self.verbs.replace_data(self._pi(rescue.node), rescue.service, rescue.version, into=left)
