"""The watchdog on Raspberry Pi kernels that have no file for its state: what `up` plans, and what `doctor` says."""

from dataclasses import replace

import pytest

from picluster.core.vitals import Rating
from picluster.provision.node_context import WATCHDOG, WATCHDOG_DEVICE
from picluster.provision.system_settings import WATCHDOG_DROP_IN
from tests.monitoring.doctor.faults import UNKNOWN, WARNING, findings
from tests.monitoring.doctor.scene import spoiled, with_file
from tests.provision.example_nodes import BOOKWORM, apply_steps, plan


def with_older_kernel(facts, state):
    files = {path: file for path, file in facts.files.items() if path != WATCHDOG}
    return replace(facts, files=files, devices=frozenset([WATCHDOG_DEVICE]), watchdog=state)


@pytest.mark.parametrize(("state", "is_taken"), [("inactive", True), ("active", False)])
def test_it_is_armed_unless_another_program_uses_it(state, is_taken):
    facts = with_older_kernel(BOOKWORM, state)
    assert (WATCHDOG_DROP_IN in apply_steps(facts, plan("pi1", facts).steps).files) == is_taken


@pytest.mark.parametrize(
    ("state", "drop_in", "verdict", "advice"),
    [
        ("active", "", Rating.GOOD, "is armed"),
        ("inactive", None, WARNING, "--only system"),
        ("inactive", "", WARNING, "system-update"),
        ("", "", UNKNOWN, "only root"),
    ],
)
def test_doctor_reports_its_state(state, drop_in, verdict, advice):
    def spoil(node):
        return with_file(replace(node, facts=with_older_kernel(node.facts, state)), WATCHDOG_DROP_IN, drop_in)

    [finding] = [one for one in findings(spoiled("pi2", spoil), "watchdog") if one.about == "pi2"]
    assert (finding.verdict, advice in repr(finding)) == (verdict, True)
