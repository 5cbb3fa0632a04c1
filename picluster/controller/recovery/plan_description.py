"""What `recover` and `node replace` say of what they will do, and of what they leave to the owner."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from datetime import datetime

from picluster.backup.versions import Version
from picluster.controller.recovery.data_choice import EMPTY, DataOrigin, Rescue, find_copy_stamp
from picluster.controller.recovery.decision import RecoveryDecision
from picluster.controller.recovery.surviving_state import SurvivingState, list_unrestored_paths
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import RunMode
from picluster.core.texts.amounts import format_duration, join_with_and

SAME_DATE_S = 60


def describe_recovery_plan(state: SurvivingState, decision: RecoveryDecision) -> Iterator[str]:
    """Yield the lines that tell the owner which nodes are left, and what the recovery will do with each service.

    After an interrupted edit, the lines say instead that this edit is finished first.
    """
    if state.silent_nodes:
        yield f"Only {join_with_and(state.nodes)} {'is' if len(state.nodes) == 1 else 'are'} responding."
    if state.is_interrupted:
        yield from _describe_interrupted_edit(state)
        return
    if state.fresh_nodes:
        yield f"New cards are in {join_with_and(state.fresh_nodes)}, which will be set up."
    if decision.voters and state.silent_nodes:
        yield f"{join_with_and(state.silent_nodes)} will be dropped, and {join_with_and(decision.voters)} will vote alone."
    if state.outdated_nodes:
        yield f"{join_with_and(state.outdated_nodes)} missed a recovery and will get the current inventory."
    yield from state.installed.notices
    if decision.voters and state.installed.text:
        yield f"If {join_with_and(state.nodes)} missed edits, run picluster up afterwards, and then picluster recover again."
    for rescue in decision.rescues:
        yield f"  {rescue.name}: {_describe_rescue(state, rescue)}"
        yield from (
            f"      {line}" for line in (*_describe_unused_sources(state, rescue), *_warn_of_unrestored_paths(state, rescue))
        )
    if state.left_stopped:
        yield f"{join_with_and(sorted(state.left_stopped))} will be started: an unfinished command left it stopped."
    if state.former and any(rescue.source is not DataOrigin.CURRENT for rescue in decision.rescues):
        advice = f"picluster restore SERVICE --from {state.former[0]}"
        yield f"There are also backups of {join_with_and(state.former)}. To restore a renamed service: {advice}"
    for volume, node in state.list_unknown_volumes() if decision.rescues_with_work else ():
        doubt = "If newer data was moved there, answer no and add the volume to the inventory first"
        yield f"A disk on {node} also holds the volume {volume}, which is not in this inventory. {doubt}."
    yield from describe_data_choices(state, decision)


def _warn_of_unrestored_paths(state: SurvivingState, rescue: Rescue) -> Iterator[str]:
    """Yield a warning for each chosen or offered backup that has paths for which the service has no volume."""
    offered = state.list_backup_candidates(rescue.service, rescue.node) if rescue.choices else []
    for version in [rescue.version] if rescue.version else offered:
        if paths := list_unrestored_paths(version, rescue.service):
            advice = "Is this inventory older than the backup? To restore that data, add the volume first"
            yield f"{version.short_id} also contains {join_with_and(paths)}, for which {rescue.name} has no volume. {advice}"


def describe_data_choices(state: SurvivingState, decision: RecoveryDecision) -> Iterator[str]:
    """Yield the owner's choices of data for each undecided service, each with its `recover --use` command. The command
    repeats what was chosen for other services."""
    for rescue in (rescue for rescue in decision.rescues if rescue.choices):
        yield f"To continue with {rescue.name}:"
        for choice in rescue.choices:
            options = " ".join(f"--use {name}={chosen}" for name, chosen in {**state.choices, rescue.name: choice}.items())
            yield f"  {_describe_choice(state, rescue, choice)}"
            yield f"      picluster recover {options}"


def _describe_interrupted_edit(state: SurvivingState) -> Iterator[str]:
    """Yield the lines which say that an interrupted edit is finished first, and without which nodes."""
    stopped = join_with_and(
        dict.fromkeys(name for holdings in state.nodes.values() if holdings.journal for name in holdings.journal.stopped)
    )
    without = (
        f" without {join_with_and((*state.silent_nodes, *state.fresh_nodes))}"
        if state.silent_nodes or state.fresh_nodes
        else ""
    )
    yield f"An edit{stopped and ' of '}{stopped} was interrupted. It will be ended{without}; applied changes are kept."
    yield "The remaining steps are shown after that."


def _describe_rescue(state: SurvivingState, rescue: Rescue) -> str:
    """Return a sentence that says with which data the service goes on and what is lost, or why it waits."""
    node = rescue.node
    volumes = rescue.service.volumes
    match rescue.source:
        case DataOrigin.CURRENT if rescue.service.name in state.running:
            return "it is running"
        case DataOrigin.CURRENT if rescue.is_certain:
            lag_s = max(volume.copy_s * (state.latest_record(volume).writer not in ("", node)) for volume in volumes)
            is_gone = any(
                state.latest_record(volume).writer in (*state.silent_nodes, *state.fresh_nodes) for volume in volumes
            )
            return f"{node} has its data" + (
                f", except for the last {format_duration(lag_s)} at most" if lag_s and is_gone else ""
            )
        case DataOrigin.CURRENT:
            return f"it continues with {_describe_copy(state, rescue, node)}. Later changes on other Pis are lost."
        case DataOrigin.OLDER_COPY:
            return f"it continues with {_describe_copy(state, rescue, node, 'older copy')}. Later changes are lost."
        case DataOrigin.BACKUP if rescue.version:
            unrestored = "".join(
                f" {volume.path} {'starts empty' if volume in rescue.emptied else 'is kept'}." for volume in rescue.kept
            )
            backup = _describe_backup(state, rescue.version)
            return f"it is restored on {node} using {backup}. Later changes are lost.{unrestored}"
        case DataOrigin.BACKUP:
            return f"it waits until {node} is set up and can list the backups. You will then be asked again."
        case DataOrigin.EMPTY:
            return (
                f"it starts on {node} with nothing in {join_with_and(volume.path for volume in rescue.emptied or volumes)}"
            )
        case DataOrigin.UNDECIDED:
            unseen = f"{'; '.join(rescue.unseen)}. Fix that, then run this again"
            return f"it is waiting because {unseen if rescue.unseen else 'only you know which data is right'}"
        case DataOrigin.NO_NODE:
            return f"it is waiting for a new {' or '.join(volumes[0].nodes)} because no other node can hold its data"
        case DataOrigin.NOTHING:
            return "no copy or backup of its data is left"


def _describe_unused_sources(state: SurvivingState, rescue: Rescue) -> Iterator[str]:
    """Yield a line for each copy and backup that was not chosen, unless the service waits or a majority knows that none has
    more."""
    if rescue.waits or rescue.is_certain:
        return
    replaced = [volume for volume in rescue.service.volumes if volume not in rescue.kept]
    others = [node for node in state.nodes if node != rescue.node and rescue.service.moving_volumes]
    for node in (*([rescue.node] if rescue.version else []), *others):
        if any(find_copy_stamp(state, volume, node) for volume in replaced):
            yield f"not used: {_describe_copy(state, rescue, node)}"
    for version in state.list_backup_candidates(rescue.service, rescue.node):
        if version != rescue.version:
            is_sounder = rescue.version and rescue.version.marks and not version.marks
            advice = f". If data is missing: picluster restore {rescue.name} --id {version.short_id}" if is_sounder else ""
            yield f"not used: {_describe_backup(state, version)}{advice}"


def _describe_choice(state: SurvivingState, rescue: Rescue, choice: str) -> str:
    """Return a heading that explains a value of `--use`, such as "with the copy on pi2:".

    `choice` is that value: a backup's ID, a node or `empty`, or several of them joined by `+`.
    """
    sources = choice.split("+")
    phrases = [
        _describe_backup(state, version)
        for version in state.list_backup_candidates(rescue.service, rescue.node)
        if version.short_id in sources
    ]
    nodes = [source for source in sources if source in state.nodes]
    phrases += [f"the newer data on {node}" if phrases else _describe_copy(state, rescue, node) for node in nodes]
    return f"with {', and '.join([*phrases, *(['nothing to replace what is missing'] if EMPTY in sources else [])])}:"


def _describe_copy(state: SurvivingState, rescue: Rescue, node: str, noun: str = "copy") -> str:
    """Return a phrase for the service's data on a node, such as "the copy on pi2", with its date and age if they are
    known. A much older volume gets its own date, since more of it may be lost, as when its disk was unplugged."""
    stamps = {volume.name: find_copy_stamp(state, volume, node) for volume in rescue.service.volumes}
    times_s = {name: stamp.time_s for name, stamp in stamps.items() if stamp and stamp.time_s}
    changed_s = max(times_s.values(), default=0.0)
    date = f" from {_format_time_and_age(state, changed_s)})" if changed_s else ""
    older_dates = "".join(
        f", whose volume {name} is from {_format_time_and_age(state, time_s)})"
        for name, time_s in times_s.items()
        if changed_s - time_s > SAME_DATE_S
    )
    noun = noun if any(volume.is_copied for volume in rescue.service.volumes) else "folder"
    doubt = (
        ", which may be empty because an earlier recovery did not finish"
        if state.may_be_failed_restore(rescue.service, node)
        else ""
    )
    return f"the {noun} on {node}{date}{older_dates}{doubt}"


def _describe_backup(state: SurvivingState, version: Version) -> str:
    when = "with a wrong date (" if version.wrong_date else f"from {_format_time_and_age(state, version.time_s)}, "
    place = ["at the second location"] if version.id in state.second_place else []
    return f"the backup {when}{', '.join([version.short_id, *place, *version.marks])})"


def _format_time_and_age(state: SurvivingState, time_s: float) -> str:
    """Return a local time and its age, as in "2026-01-31 04:00 (2 h ago". The caller closes the parenthesis.

    `time_s` is a Unix time, whose age is counted up to `state.now_s`.
    """
    age = format_duration(max(0.0, state.now_s - time_s))
    return f"{datetime.fromtimestamp(time_s).astimezone():%Y-%m-%d %H:%M} ({age} ago"


def phrase_confirmation(state: SurvivingState) -> str:
    """Return the question before a recovery: whether the silent nodes are off for good, or "Go on?" if all answer."""
    if not state.silent_nodes:
        return "Continue?"
    return f"{'Is' if len(state.silent_nodes) == 1 else 'Are'} {join_with_and(state.silent_nodes)} permanently off?"


def describe_node_replacement(
    inventory: Inventory, node: str, describe_newest_backup: Callable[[str], str]
) -> Iterator[str]:
    """Yield the lines that say what `node replace` will do, and what becomes of each app's data."""
    yield f"{node} hands over its addresses and stops. Its host key is forgotten. A new card is written and set up."
    text_by_app: dict[str, str] = {}
    for service in inventory.services:
        volumes = [volume for volume in service.volumes if node in volume.nodes]
        only_here = [volume for volume in volumes if not volume.is_copied or len(volume.nodes) == 1]
        is_backed_up = inventory.backup is not None and service.name not in inventory.backup.without
        if any(not volume.disk_on(node) for volume in only_here):
            outlook = (
                "until picluster recover has restored its backup"
                if is_backed_up
                else "for your decision because it has no backup"
            )
            outlook = f"Unless the data is on a disk that you mount again, it waits {outlook}"
            outlook = "It starts empty there" if service.run is RunMode.EVERYWHERE and not is_backed_up else outlook
            newest = f". {describe_newest_backup(service.app_name)}" if is_backed_up else ""
            text_by_app[service.app_name] = f"has data that exists only on {node}. {outlook}{newest}"
        elif volumes:
            source = f"the disk of {node}" if only_here else "the other Pis"
            text_by_app.setdefault(service.app_name, f"gets its data from {source}")
    yield from (f"  {name} {text}" for name, text in text_by_app.items())


def advise_on_silent_cluster(names: tuple[str, ...]) -> Iterator[str]:
    """Yield the instructions for the case that no Pi answers: write new cards, and recover again."""
    yield "No Pis are responding. If they are permanently lost, write new cards, turn the Pis on, and recover again:"
    yield from (f"    picluster image flash {name}" for name in names)
    yield "    picluster recover"
    yield "If only their addresses have changed, as with a new router, see: picluster docs lost"


def describe_steps_after_recovery(state: SurvivingState, voters: tuple[str, ...], wanted_voters: int = 3) -> Iterator[str]:
    """Yield the commands that replace lost nodes, give votes back, and begin lost backups anew. `voters` are those of the
    inventory after the recovery.

    Votes are suggested only if there are fewer voters than `wanted_voters`.
    """
    vote = " --voter" if len(voters) < wanted_voters else ""
    for name in state.inventory.node_names:
        if name in state.silent_nodes and name in voters:
            yield f"  for a new {name}: picluster node replace {name}"
        elif name in state.silent_nodes:
            yield f"  for a new {name}: picluster image flash {name}, then: picluster node add {name}{vote}"
        elif name in state.outdated_nodes and name not in voters and vote:
            yield f"  to let {name} vote again: picluster node add {name}{vote}"
    backup = state.inventory.backup
    if backup is not None and backup.node in (*state.silent_nodes, *state.fresh_nodes):
        yield f"  once {backup.node} has a new card, start a new backup repository: picluster backup --new-repository"
