"""`picluster move`, with a real agent on the workbench."""

import pytest

from picluster.controller.commands.move import move_address
from picluster.errors import PiclusterError


def typed(agent, to, *, no_wait=False):
    def ask(request):
        if not (answer := agent.asked(dict(request)))["ok"]:
            raise PiclusterError(answer["error"])
        return answer

    move_address("web", to, ask, force=False, no_wait=no_wait)


@pytest.mark.parametrize("no_wait", [False, True])
def test_a_move_to_the_holder_has_nothing_to_do(served, capsys, no_wait):
    typed(served, "pi1", no_wait=no_wait)
    assert (capsys.readouterr().out, served.bench.keeper.held) == ("web is already on pi1\n", {"web"})


def test_an_address_that_is_leaving_is_not_said_to_be_there(served, capsys):
    typed(served, "pi2", no_wait=True)
    with pytest.raises(PiclusterError, match="web is currently moving off pi1"):
        typed(served, "pi1")
    assert capsys.readouterr().out == "web is moving to pi2\n"


def test_a_move_to_the_holder_sends_no_request_that_would_be_shown_as_failed(served):
    answers = []

    def ask(request):
        answers.append(served.asked(dict(request)))
        return answers[-1]

    move_address("web", "pi1", ask, force=False, no_wait=True)
    assert [answer["ok"] for answer in answers] == [True]
