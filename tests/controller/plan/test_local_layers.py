"""The plan says if the files of an app of 0.7.0 do not fit into its volume. The real node program measures them."""

import os
from dataclasses import replace
from types import SimpleNamespace

import pytest

from picluster.controller.plan.local_layers import describe_oversized_layers
from picluster.core.unit_steps import SCRIPT
from picluster.provision.facts import AgentFact, Facts
from picluster.provision.nodes.pool import NodePool
from picluster.runtime.layer_places import SET_ASIDE
from picluster.services.containers.install import unit_path
from tests.controller.plan.test_up import Stage, pytestmark  # noqa: F401
from tests.services.layers.test_placement import APP, read

OF_0_7 = f"ExecStart={SCRIPT} start"


@pytest.mark.parametrize(
    ("size_mb", "unit", "is_told"), [(3, OF_0_7, True), (5, OF_0_7, False), (3, f"{OF_0_7} layer /srv/news", False)]
)
def test_a_layer_that_is_too_large_is_named(tmp_path, size_mb, unit, is_told):
    stage = Stage(tmp_path)
    inventory = read(tmp_path, app=APP + 'size = "300 MB"')
    service = inventory.services[0]
    service = replace(service, volumes=tuple(replace(volume, size_mb=size_mb) for volume in service.volumes))
    (files := stage.nodes["pi1"].at(f"{SET_ASIDE}/{service.name}/current/files")).mkdir(parents=True)
    (files / "log").write_bytes(os.urandom(3_300_000))
    agent = replace(AgentFact("0.7.0", "pi1", "home", 1, ""), holds=(service.address,))
    facts = {"pi1": Facts(agent=agent, files={unit_path(service): SimpleNamespace(content=unit.encode())})}
    with NodePool(stage.open, stage.heard.prompts()) as pool:
        notices = list(describe_oversized_layers(replace(inventory, services=(service,)), facts, pool))
    assert ["3.3 MB" in notice and "services kept" in notice for notice in notices] == [True] * is_told
