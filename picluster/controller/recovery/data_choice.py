"""Chooses the data with which one service goes on, on one node: `admit` for each volume, and one result for all. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from enum import Enum, auto

from picluster.backup.versions import Version
from picluster.controller.recovery.surviving_state import (
    CANNOT_LIST_YET,
    SurvivingState,
    find_backup_stamp,
    list_unrestored_paths,
)
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Volume
from picluster.core.model.services import RunMode, Service
from picluster.errors import PiclusterError
from picluster.volumes.rules.admission import Admission, StartVerdict, Unknown, admit, is_ahead
from picluster.volumes.rules.data_marks import DataStamp

EMPTY = "empty"
"""The word for beginning without the lost data. A choice is a node, a backup's ID, this word, or several of them joined by
plus signs."""


class DataOrigin(Enum):
    """The origin of the data with which a service goes on."""

    CURRENT = auto()
    OLDER_COPY = auto()
    BACKUP = auto()
    EMPTY = auto()
    """The service never had data on the node, or the owner gives that up."""
    UNDECIDED = auto()
    """The service waits for a place that was not seen, or for the owner's choice."""
    NO_NODE = auto()
    """No node that answers can have its data."""
    NOTHING = auto()
    """There is neither a copy nor a backup."""


@frozen_dataclass
class Rescue:
    """The plan for the recovery of one service: on which node, and with which data."""

    service: Service
    source: DataOrigin
    node: str = ""
    version: Version | None = None
    """The backup; None also while the backups cannot be listed yet."""
    accepted: tuple[Volume, ...] = ()
    """The volumes whose data on that node is made to count."""
    kept: tuple[Volume, ...] = ()
    """The volumes that the restore leaves as they are."""
    emptied: tuple[Volume, ...] = ()
    """The volumes that begin empty, since their data is given up."""
    is_certain: bool = False
    """Whether a majority knows that the node has all data."""
    unseen: tuple[str, ...] = ()
    """Why some places were not seen."""
    choices: tuple[str, ...] = ()
    """The values that the owner may write after `--use NAME=`."""

    @property
    def name(self) -> str:
        """The name of the service's app, or of the service itself if it has none."""
        return self.service.app_name

    @property
    def has_work(self) -> bool:
        """Whether a copy has to be accepted, a volume has to begin empty, or a backup has to be restored."""
        return bool(self.accepted or self.emptied) or self.source is DataOrigin.BACKUP

    @property
    def is_deferred(self) -> bool:
        """Whether the service needs a backup, but the backups cannot be listed yet."""
        return self.source is DataOrigin.BACKUP and self.version is None

    @property
    def waits(self) -> bool:
        """Whether the service cannot go on yet, for lack of data, a node, a list of backups or the owner's choice."""
        return self.is_deferred or self.source in (DataOrigin.UNDECIDED, DataOrigin.NO_NODE, DataOrigin.NOTHING)

    @property
    def new_copies(self) -> tuple[Volume, ...]:
        """The volumes to whose `nodes` the chosen node has to be added in the inventory."""
        return tuple(volume for volume in self.service.volumes if self.has_work and self.node not in volume.nodes)


def plan_rescue(state: SurvivingState, service: Service, node: str, rivals: Sequence[str] = ()) -> Rescue:
    """Decide with which data the service goes on, on this node: a copy, a backup or none, or that it has to wait.

    `rivals` are the other nodes whose copies could be used. Raises PiclusterError if the owner's choice is invalid.
    """
    is_once = service.run is RunMode.ONCE
    if service.name in state.running and node not in state.fresh_nodes and (is_once or _is_admitted(state, service, node)):
        return Rescue(service, DataOrigin.CURRENT, node, is_certain=True)
    answers = {volume: _judge_volume_sources(state, service, volume, node, rivals) for volume in service.volumes}
    unseen = tuple(
        dict.fromkeys(
            source.seen.why for answer in answers.values() for source in answer.unseen if isinstance(source.seen, Unknown)
        )
    )
    if unseen == (CANNOT_LIST_YET,):
        return Rescue(service, DataOrigin.BACKUP, node)
    if (choice := _find_obvious_choice(state, service, node, answers)) is not None:
        return _build_rescue(state, service, node, choice)
    choices = tuple(dict.fromkeys(_list_choices(state, service, node, rivals)))
    if (choice := state.choices.get(service.app_name, "")) and choice in choices:
        return _build_rescue(state, service, node, choice)
    if choice and choices:
        raise PiclusterError(f"{choice} is not a valid choice for {service.app_name}. Choose from: {', '.join(choices)}")
    is_lost = all(answer.verdict is StartVerdict.LOST for answer in answers.values())
    return Rescue(service, DataOrigin.NOTHING if is_lost else DataOrigin.UNDECIDED, node, unseen=unseen, choices=choices)


def find_copy_stamp(state: SurvivingState, volume: Volume, node: str) -> DataStamp | None:
    """Return the stamp (identity, position and time) of the node's data of the volume, or None if it has none that can be
    seen."""
    stamp = state.find_copy(volume, node).seen
    return stamp if isinstance(stamp, DataStamp) else None


def _is_admitted(state: SurvivingState, service: Service, node: str) -> bool:
    """Return whether the service may start on the node: its plain folders have their data, and no recovery holds it back.

    That a service which runs everywhere is running does not prove this: it may run on other nodes only.
    """
    plain = (volume for volume in service.volumes if not volume.is_copied)
    answers = (
        admit(None, state.find_required_data(service, volume, node), [state.find_copy(volume, node)]) for volume in plain
    )
    return all(answer.verdict is StartVerdict.START for answer in answers) and (service.name, node) not in state.awaited


def _judge_volume_sources(
    state: SurvivingState, service: Service, volume: Volume, node: str, rivals: Sequence[str]
) -> Admission:
    """Decide on which data of the volume the service may start, among the copies of the node and its rivals, and the
    backups."""
    need = state.find_required_data(service, volume, node)
    if need is None:
        return Admission(StartVerdict.START, state.find_copy(volume, node))
    copies = [state.find_copy(volume, name) for name in (node, *(rivals if volume.is_copied else ()))]
    return admit(None, need, [*copies, *state.list_backup_sources(service, volume, node)])


def _find_obvious_choice(
    state: SurvivingState, service: Service, node: str, answers: Mapping[Volume, Admission]
) -> str | None:
    """Return the node's name or a backup's ID if that source is the best for all volumes, or None if the owner has to
    choose.

    `answers` has the best source of each volume. The owner chooses if the node's data may be a failed restore, or if the
    backup is damaged, incomplete, from before a restore, not fully restorable, or may lack changes that the node has.
    """
    if any(answer.verdict is not StartVerdict.START for answer in answers.values()):
        return None
    names = {answer.source.name for answer in answers.values() if answer.source} - {node}
    if not names:
        return None if state.may_be_failed_restore(service, node) else node
    version = next((version for version in state.list_backup_candidates(service, node) if {version.short_id} == names), None)
    if (
        version is None
        or version.damaged
        or version.incomplete
        or version.before_restore
        or list_unrestored_paths(version, service)
    ):
        return None
    return None if _list_newer_volumes(state, service, node, version) else version.short_id


def _list_newer_volumes(state: SurvivingState, service: Service, node: str, version: Version) -> list[Volume]:
    """Return the volumes of which the node has data that the backup `version` may lack."""

    def is_newer(volume: Volume, on_node: DataStamp) -> bool:
        """Return whether the node's data of the volume may have changes that the backup lacks."""
        stored = find_backup_stamp(version, service, volume)
        is_same = (
            stored is not None
            and volume.copy_s
            and (on_node.identity, on_node.position) == (stored.identity, stored.position)
        )
        return stored is None or not (is_same or is_ahead(stored, on_node))

    return [
        volume
        for volume in service.volumes
        if (on_node := find_copy_stamp(state, volume, node)) and is_newer(volume, on_node)
    ]


def _list_choices(state: SurvivingState, service: Service, node: str, rivals: Sequence[str]) -> Iterator[str]:
    """Yield the values that the owner may give to `--use` for the service: nodes, backups, `empty`, and combinations.

    `rivals` are other nodes whose copies compete with that of `node`. A node is offered only if it has a copy of every
    volume.
    """
    volumes = service.volumes
    yield from (name for name in (node, *rivals) if all(find_copy_stamp(state, volume, name) for volume in volumes))
    if any(volume.is_copied and isinstance(state.find_copy(volume, node).seen, Unknown) for volume in volumes):
        return  # nothing can be written without its disk
    lacking = [volume for volume in volumes if not find_copy_stamp(state, volume, node)]
    for version in state.list_backup_candidates(service, node):
        stored = [volume for volume in volumes if find_backup_stamp(version, service, volume)]
        suffix = f"+{EMPTY}" if {*lacking} - {*stored} or list_unrestored_paths(version, service) else ""
        newer = {*_list_newer_volumes(state, service, node, version)} & {*stored}
        if newer and newer != {*stored}:
            yield f"{version.short_id}+{node}{suffix}"
        if stored:
            yield f"{version.short_id}{suffix}"
    if lacking:
        yield EMPTY


def _build_rescue(state: SurvivingState, service: Service, node: str, choice: str) -> Rescue:
    """Turn a choice such as `pi2` or `3fa9c1d2+empty` into the plan of which volumes are restored, accepted or begun
    empty."""
    sources = choice.split("+")
    volumes = service.volumes
    version = next((version for version in state.list_backup_candidates(service, node) if version.short_id in sources), None)
    spared = _list_newer_volumes(state, service, node, version) if version and node in sources else []
    restored = [
        volume for volume in volumes if version and find_backup_stamp(version, service, volume) and volume not in spared
    ]
    present = [volume for volume in volumes if find_copy_stamp(state, volume, node)]
    needs = {volume: state.find_required_data(service, volume, node) for volume in volumes}
    emptied = tuple(volume for volume in volumes if volume not in (*present, *restored) and needs[volume])

    def is_older(volume: Volume) -> bool:
        """Return whether the node's data of the volume is not current, and so has to be accepted explicitly."""
        if volume.is_copied:
            return not state.is_current(volume, node)
        return (
            volume not in restored
            and admit(None, needs[volume], [state.find_copy(volume, node)]).verdict is not StartVerdict.START
        )

    older = list(filter(is_older, present))
    # A mirror's other half is overwritten when it returns, unless this one was accepted.
    halves = [
        volume
        for volume in present
        if volume.mirrored and not state.has_majority and {*volume.nodes} & {*state.silent_nodes}
    ]
    # A volume of which no voter knows begins on its first node, unless another one is accepted.
    begun = [
        volume
        for volume in (*restored, *emptied)
        if volume.copy_s and not state.latest_record(volume).had_data and node != volume.nodes[0]
    ]
    is_certain = all(need is None or node in need.current for need in needs.values())
    rescue = Rescue(
        service, DataOrigin.CURRENT, node, version, tuple(dict.fromkeys((*older, *halves, *begun))), emptied=emptied
    )
    if version:
        return replace(rescue, source=DataOrigin.BACKUP, kept=tuple(volume for volume in volumes if volume not in restored))
    if emptied or (not present and node in state.fresh_nodes):
        return replace(rescue, source=DataOrigin.EMPTY)
    return replace(rescue, source=DataOrigin.OLDER_COPY) if older else replace(rescue, is_certain=is_certain)
