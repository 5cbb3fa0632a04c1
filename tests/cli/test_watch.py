"""`picluster watch` in a terminal, while a plug of real agents is pulled."""

import re
import sys

import pytest

from picluster.cli.watch import LocalAgentFeed
from picluster.lab.backend import mount_memory_directory
from picluster.lab.cluster_files import Stack
from picluster.lab.demo.script import Director
from picluster.lab.namespaces import NamespaceWorld
from tests.patience import until
from tests.support.isolation import isolated
from tests.support.pty_jobs import job


@isolated
@pytest.mark.scenario
def test_it_shows_the_leds_and_then_what_happened():
    with NamespaceWorld(Stack(3), mount_memory_directory()) as world:
        director = Director(world)
        director.start()
        with job([sys.executable, "-m", "picluster.cli.main", "watch", str(world.directory / "cluster.toml")]) as watch:

            def shows(pattern):
                watch.until(lambda: bool(re.search(pattern, re.sub(r"\x1b\[[0-9;]*m", "", watch.output))), pattern)

            shows("Any one Pi can fail")
            shows("○○●")
            holder = director.wait_for_holder()
            world.cut(holder)
            shows(rf"{holder} is down\. web moved to pi\d")
            shows("No failover left")
            shows(r"✕ (gap|[\d.]+ s)")
            watch.type(b"q")
            assert watch.hears("ended ") == "0"


@isolated
@pytest.mark.scenario
def test_on_a_pi_it_has_the_same_events_as_elsewhere():
    with NamespaceWorld(Stack(3), mount_memory_directory()) as world:
        director = Director(world)
        director.start()
        holder = director.wait_for_holder()
        feed = LocalAgentFeed(world.run_dir(next(name for name in world.stack.names if name != holder)))
        world.cut(holder)

        def list_events():
            return "\n".join(event.text for event in feed.latest().events)

        until(lambda: re.search(rf"web → pi\d.*: {holder} fell silent", list_events()), list_events)
        assert not re.search("epoch|quorum|holder", list_events())
