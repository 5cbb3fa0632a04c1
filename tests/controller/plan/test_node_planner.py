"""The plan after a build is made from the facts before it."""

import pytest

from picluster.controller.plan import node_planner
from picluster.controller.plan.node_planner import NodePlanner
from tests.provision.example_nodes import BOOKWORM, CLUSTER, MATERIAL, node


@pytest.mark.parametrize("is_recent", [False, True])
def test_only_recent_facts_save_a_question_and_only_once(monkeypatch, is_recent):
    def count_questions(planner):
        questions = []
        assert planner.gather(node("pi1"), lambda question: questions.append(question) or BOOKWORM) is BOOKWORM
        return len(questions)

    monkeypatch.setattr(node_planner, "RECENT_FACTS_S", 3_600 if is_recent else 0)
    first, second = (NodePlanner(CLUSTER, MATERIAL, dict) for _ in range(2))
    count_questions(first)
    second.inherit_facts(first)
    assert [count_questions(second), count_questions(second)] == [0 if is_recent else 1, 1]
