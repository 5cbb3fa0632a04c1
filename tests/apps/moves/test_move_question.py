"""Ten apps need one answer, but no note goes unanswered."""

import sys

from picluster.lab.processes import build_lab_environment
from tests.machines.support.terminal import typed

PROGRAM = """
from picluster.apps.moves.commands.consent import MoveQuestion
question = MoveQuestion(4, yes=False)
notes = {"wiki": [], "shop": [], "blog": [], "mail": ["! its index has to be rebuilt"]}
print([app for app in notes if question.ask([app], notes[app])])
"""


def test_all_agrees_to_later_apps_without_a_note(tmp_path):
    answers = [("Migrate wiki", ""), ("Migrate shop", "all"), ("Migrate mail", "n")]
    said = typed([sys.executable, "-c", PROGRAM], answers, directory=tmp_path, environment=build_lab_environment())
    assert said.text.endswith("['shop', 'blog']\n")
    assert said.text.count("copied first") == 1
