"""A node that is told to hold a service gets what the start condition calls."""

import os

from picluster.core.model.services import RunMode, Service
from picluster.core.unit_steps import SCRIPT
from picluster.volumes.edit_steps import request_awaiting
from tests.provision.remote.stage import Pretended
from tests.support.calls import answer_directly, answer_with


def test_a_hold_brings_the_script_and_a_reset_knows_of_it(tmp_path):
    pi = Pretended(tmp_path)
    assert answer_directly(
        pi.node(), request_awaiting("anna", [Service("diary", "diary.service", RunMode.ONCE, "web")]).message()
    ) == answer_with(None)
    assert os.access(pi.node().locate(SCRIPT), os.X_OK)
    assert SCRIPT in [entry["name"] for entry in pi.work().manifest.entries]
