"""The program of picluster-nightly.service: one nightly run, or the conclusion of one that has not ended.

    look up the tags → finish half-done updates → test a backup → update apps → update the nodes, this one last

The reboot of this node ends the program. After the boot it starts again, checks the cluster, and reports the night.
"""

from __future__ import annotations

import math
import sys
import time
from contextlib import suppress
from pathlib import Path

from picluster.agent.commands.own_machine import AGENT_CONFIGURATION
from picluster.agent.configuration import read_node_settings
from picluster.backup.places import list_backed_up_services
from picluster.backup.requests import RehearseNewestBackup
from picluster.core.model.nightly import LAST_RUN, Nightly
from picluster.errors import PiclusterError
from picluster.nightly.commands.app_updates import AppUpdates
from picluster.nightly.commands.session import HeldBackError, Night
from picluster.nightly.commands.system_updates import conclude_own_reboot, update_nodes
from picluster.nightly.places import UNFINISHED
from picluster.nightly.rules.memory import UnfinishedRun, choose_backup_to_test
from picluster.nightly.rules.readiness import is_time_to_start
from picluster.nightly.rules.report import RUN, NoteKind, count_nights, summarize_night
from picluster.nightly.system.downloads import delete_downloads
from picluster.nightly.system.records import read_record, write_record
from picluster.nightly.system.timer import has_timer_just_elapsed


def main() -> int:
    place = read_node_settings(AGENT_CONFIGURATION)
    settings = place.inventory.setting(Nightly)
    is_resumed = Path(UNFINISHED).exists()
    if settings is None or settings.node != place.node.name or not (is_resumed or _may_begin(settings)):
        Path(UNFINISHED).unlink(missing_ok=True)
        return 0
    night = Night(place.inventory, settings, read_record(UnfinishedRun, UNFINISHED) or UnfinishedRun())
    try:
        with night.pool:
            _resume(night) if is_resumed else _work(night)
    except HeldBackError as error:
        night.note(NoteKind.HELD, RUN, f"The run ended early because {error}")
    except (PiclusterError, OSError) as error:
        night.note(NoteKind.FAILED, RUN, f"The run failed in {night.unfinished.step}: {error}")
    finally:
        delete_downloads()
    _report(night)
    return 0


def _may_begin(settings: Nightly) -> bool:
    """A start by hand counts at any time."""
    return is_time_to_start(settings.at, time.strftime("%H:%M")) or not has_timer_just_elapsed()


def _work(night: Night) -> None:
    night.begin_step("the search for new images")
    apps = AppUpdates(night)
    apps.look_up_tags()
    try:
        night.check_nodes()
    except HeldBackError:
        _test_backup(night)  # it matters most while a node is missing
        raise
    apps.finish_interrupted()
    _test_backup(night)
    apps.install_due_images()
    update_nodes(night)


def _resume(night: Night) -> None:
    """Begin nothing new, since it may be day by now. If this fails in turn, the next start only reports the night."""
    unfinished = night.unfinished
    if not unfinished.step:
        return
    night.begin_step("")
    night.expect_recovery()
    if unfinished.is_rebooting:
        conclude_own_reboot(night)
        return
    night.note(NoteKind.FAILED, RUN, f"The run on {night.settings.node} was interrupted in {unfinished.step}")
    with suppress(PiclusterError):  # the next night tries again
        night.check_nodes()
        AppUpdates(night).finish_interrupted()


def _test_backup(night: Night) -> None:
    night.give_way_to_owner()
    hosts = {
        view.app_name: view.runs_on[0]
        for view in night.fetch_snapshot().services
        if view.runs_on and any(one.name == view.name for one in list_backed_up_services(night.inventory, view.runs_on[0]))
    }
    tested = night.memory.tested
    if not (app := choose_backup_to_test(list(hosts), tested)):
        return
    night.begin_step(f"the test of the backup of {app}")
    night.remember(tested=(*(other for other in tested if other != app), app))
    try:
        report = night.ask(hosts[app], RehearseNewestBackup(app), math.inf)
    except PiclusterError as error:
        night.note(NoteKind.SKIPPED, f"the backup of {app}", f"The backup of {app} could not be tested on {error}")
        return
    if report.is_well:
        night.note(NoteKind.TESTED, app, f"The backup of {app} was tested, and works")
    else:
        print(report.text)
        night.note(NoteKind.FAILED, app, f"{app} does not run with its newest backup. See why: picluster rehearse {app}")


def _report(night: Night) -> None:
    notes = night.unfinished.notes
    nights = count_nights(night.memory.nights, notes)
    write_record(summarize_night(notes, nights, time.time()), LAST_RUN)
    night.remember(nights=nights)
    Path(UNFINISHED).unlink(missing_ok=True)


if __name__ == "__main__":
    sys.exit(main())
