"""A start that is slow is neither repeated nor taken for a crash."""

import re
import time
from collections import Counter

import pytest

from picluster.lab.booted.hardware import Hardware
from tests.machines.cluster.test_worst_days import logs_after_a_failure
from tests.machines.reports import read_events, select_mishaps
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import serving
from tests.machines.support.many_apps import ManyApps, registry


def count_starts(stage):
    """Since the last boot, by Pi and container."""
    journals = {name: stage.pi(name).run("journalctl", "--boot", "--identifier=podman") for name in stage.names}
    pattern = r"container start .*\bname=(app\d+-(?:web|db))[,)]"
    return Counter((name, container) for name, text in journals.items() for container in re.findall(pattern, text))


def judge_blackout(stage, count):
    apps = ManyApps(stage, count)
    with serving(registry(), stage.world.controller), logs_after_a_failure(stage):
        apps.install(dict.fromkeys(apps.addresses, "rehearse = false"))
        apps.settle()
        before = apps.answers(time.monotonic())
        for name in stage.names:
            stage.pi(name).run("sync")  # the apps' first files
        stage.world.cut_all()
        stage.world.plug_all()
        after = apps.answers(time.monotonic())
        print({name: round(took_s) for name, (_, took_s) in after.items()})
        assert [born for born, _ in after.values()] == [born for born, _ in before.values()]
        apps.settle()
        time.sleep(20)
        starts = count_starts(stage)
        containers = Counter(container for _, container in starts.elements())
        assert (len(containers), set(containers.values())) == (2 * count, {1}), starts

        # The stops of so many apps at once are slow too.
        [(holder, _)] = Counter(name for name, _ in starts).most_common(1)
        stage.picluster("standby", holder, most_s=600.0)
        apps.answers(time.monotonic())
        assert select_mishaps(read_events(stage)) == []
        assert set(count_starts(stage).values()) == {1}


@pytest.mark.rare
@pytest.mark.alone
@fresh(3, powered=False, prepared=True, hardware=Hardware(like="pi3"), most_s=2_400.0)
def test_after_a_blackout_each_container_of_ten_apps_starts_once_on_a_pi_3(stage):
    judge_blackout(stage, 10)


@pytest.mark.rare
@pytest.mark.alone
@fresh(3, powered=False, prepared=True, hardware=Hardware(like="pi4"), most_s=3_600.0)
def test_after_a_blackout_each_container_of_thirty_apps_starts_once_on_a_pi_4(stage):
    judge_blackout(stage, 30)
