"""Enter neither trusts a new host key nor gives its node up at once."""

from types import SimpleNamespace

import pytest

from picluster.provision.commands.ssh_session import NodeConnector
from picluster.provision.secrets import Secrets
from tests.controller.shells import inventory_of


@pytest.mark.parametrize(
    ("answers", "is_trusted"), [(["", "y"], True), (["", "all"], True), (["", ""], False), (["n"], False)]
)
def test_enter_asks_again(tmp_path, answers, is_trusted):
    left = list(answers)
    person = SimpleNamespace(ask=lambda _question, **_: left.pop(0))
    connector = NodeConnector(inventory_of("pi1"), Secrets(tmp_path), person)
    assert (connector.trust._confirm("pi1", "SHA256:1"), left) == (is_trusted, [])
