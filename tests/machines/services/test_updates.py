"""The real Home Assistant gets three broken versions, and its owner types nothing but the update."""

import itertools
import re
import threading
from contextlib import contextmanager

import pytest

from tests.household import broken_versions, clients, images
from tests.household.home import SERVICES, Home
from tests.machines.support.fresh import WEB, fresh, put_cards_in
from tests.machines.support.image_server import serving
from tests.machines.support.plans import list_planned_changes
from tests.machines.support.stage import refused
from tests.own_network import outside

PROGRAM = images.HOME_ASSISTANT
ADDRESS = SERVICES["home-assistant"].address


@pytest.fixture(autouse=True)
def _image():
    if not refused(memory=False):
        with outside():
            images.built(PROGRAM)


def describe(home):
    nodes = [f"--node={name}={home.world.address(name)}" for name in home.stage.names]
    home.must("new", "home", "--yes", "--no-look", *nodes, f"--address=web={WEB}")
    put_cards_in(home.stage, *home.stage.names)
    home.add("home-assistant", address=ADDRESS, zone="Europe/Berlin")
    home.use_image(PROGRAM)
    home.edit("volumes.home-assistant", nodes=["pi1", "pi2"], size_mb=200)
    home.edit("services.home-assistant", start_s=70, check=None)
    check = 'check = { http = "http://localhost:8123/" }\n'
    home.inventory.write_text(home.inventory.read_text().replace("start_s = 70\n", f"start_s = 70\n{check}"))
    home.assistant = clients.HomeAssistant(ADDRESS, home.stage.desk / "home.secrets")


@contextmanager
def writing(home, store, numbers):
    """A client writes records; gives those that were confirmed, and its errors."""
    confirmed, errors, ended = [], [], threading.Event()

    def write():
        while not ended.wait(0.5):
            try:
                store.write(number := next(numbers))
                confirmed.append(number)
            except clients.ERRORS as error:
                errors.append(error)

    thread = threading.Thread(target=write)
    with home.world.controller.enter():
        thread.start()
    try:
        yield confirmed, errors
    finally:
        ended.set()
        thread.join()


@pytest.mark.rare
@fresh(3, powered=False, prepared=True, most_s=1200.0)
def test_home_assistant_outlives_versions_that_crash_hang_and_rewrite_its_data(stage):
    home, numbers = Home(stage, images.Registry(PROGRAM)), itertools.count(1)
    describe(home)
    with serving(home.registry, stage.world.controller):
        home.install()
        home.ask(lambda: home.assistant.write(0) or 0 in home.assistant.read(), "Home Assistant records")
        for version in broken_versions.BY_KIND.values():
            home.registry.publish(PROGRAM, version(PROGRAM))
            home.must("services", "update")
            with writing(home, home.assistant, numbers) as (confirmed, errors):
                [result] = home.run(home.picluster("up", "--yes", "--verbose"))
            assert result.code == 1
            assert f"| {broken_versions.ERROR}" in result.output
            assert re.search(rf"{PROGRAM.name}.*\b0 MB", result.output), "the nodes have its layer"
            assert version is broken_versions.rewriting or not errors, "it fails in its rehearsal, which no client notices"
            assert confirmed
            home.ask(lambda kept={0, *confirmed}: kept <= home.assistant.read(), "it has every confirmed record", 60.0)
        assert list_planned_changes(stage) == []
    with stage.world.controller.enter():
        home.assistant.log_in()
    kept = "cat /var/lib/picluster-volumes/home-assistant/kept/update-*/configuration.yaml"
    assert "rewritten" in "".join(stage.pi(name).run("sh", "-c", kept, check=False) for name in ("pi1", "pi2"))
