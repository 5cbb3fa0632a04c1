"""A rehearsal starts what a takeover would start, whatever the node's inventory says."""

from picluster.inventory.stored import load_installed
from picluster.provision.remote.steps.system import WriteStamp
from picluster.provision.versions import Version, stamp_name
from picluster.services.rehearsals.system.installed_settings import find_installed_service
from picluster.services.updates.record import Side, UpdateRecord
from picluster.services.updates.system.files import UpdateFiles
from picluster.services.updates.versions import _make_parts
from tests.apps.compose.folder import HOME
from tests.provision.remote.stage import Pretended


def inventory_with(mood):
    return f'{HOME}[services.home]\nimage = "a:1"\nrun = "everywhere"\nenvironment = {{ MOOD = "{mood}" }}\n'


def service_with(mood):
    return load_installed(inventory_with(mood)).services[0]


def version_with(mood):
    return Version(1, mood, services=("home",), parts=tuple(_make_parts(service_with(mood), "image", {})))


def test_settings_that_are_staged_undone_or_left_out_are_not_rehearsed(tmp_path):
    node = Pretended(tmp_path)
    node.do(WriteStamp(stamp_name("home"), version_with("good").to_stamp_text()))
    (node.programs / "systemctl").write_text("#!/bin/sh\n")
    files = UpdateFiles(node.node(), "home")

    def rehearsed(mood):
        service = find_installed_service(service_with(mood), node.at("/var/lib/picluster"))
        return service and dict(service.container.environment)["MOOD"]

    assert (rehearsed("good"), rehearsed("left out")) == ("good", None)
    installed = written = "good"
    for mood, side in (("bad", Side.OLD), ("worse", Side.OLD), ("better", Side.NEW), ("bad", Side.OLD)):
        texts = {"inventory": inventory_with(mood), "inventory_before": inventory_with(written)}
        versions = {"version": version_with(mood), "version_before": version_with(installed)}
        update = files.stage(UpdateRecord("home", mood, ("container-home.service",), ("home",), **texts, **versions))
        assert rehearsed(mood) == installed
        files.conclude(update, side)
        written = mood
        installed = mood if side is Side.NEW else installed
        assert rehearsed(mood) == rehearsed("left out") == installed
