"""A node that is told to hold a service gets what the start condition calls."""

import os

from picluster.core.model.services import RunMode, Service
from picluster.core.unit_steps import SCRIPT
from picluster.volumes.edit_steps import AwaitRestores
from picluster.volumes.remote.folders import await_restores
from tests.provision.remote.stage import Pretended


def test_a_hold_brings_the_script_and_a_reset_knows_of_it(tmp_path):
    pi = Pretended(tmp_path)
    await_restores(pi.node(), AwaitRestores("anna", [Service("diary", "diary.service", RunMode.ONCE, "web")]).message())
    assert os.access(pi.node().locate(SCRIPT), os.X_OK)
    assert SCRIPT in [entry["name"] for entry in pi.work().manifest.entries]
