"""A real notifier beside a real agent, asked as `picluster notify` asks it."""

import json
import signal
from contextlib import ExitStack

import pytest

from picluster.cli.main import main
from picluster.notifications.settings import Kind, Receiver, Settings, settings_text
from picluster.notifications.status import ReceiverStatus
from tests.agent.companion.test_companion import Board
from tests.notifications.receiver import receiving


@pytest.mark.slow
@pytest.mark.parametrize("counts", [(1,), pytest.param((1, 2), marks=pytest.mark.scenario)], ids=["once", "twice"])
def test_it_tells_its_status_and_sends_tests_also_after_a_reload(tmp_path, capsys, counts):
    asking = ["notifier", "--run-dir", str(tmp_path / "notifier")]
    assert main([*asking, "--status"]) == 2
    assert "systemctl status picluster-notifier" in capsys.readouterr().err
    with ExitStack() as last:
        inbox, board = last.enter_context(receiving()), Board(tmp_path, last)
        settings = Settings("ab" * 32, (Receiver("hook", Kind.WEBHOOK, "r1", inbox.url),))
        (tmp_path / "notify.json").write_text(settings_text(settings))
        board.start("agent")
        board.until_there(board.watch())
        files = ("--settings", str(tmp_path / "notify.json"), "--state-dir", str(tmp_path))
        notifier = board.start(*asking, *files)
        for count in counts:
            assert main([*asking, "--test", "60"]) == 0
            assert json.loads(capsys.readouterr().out)["receivers"][0]["waiting"] == []
            assert inbox.titles.count("one: Notifications work") == count
            notifier.send_signal(signal.SIGHUP)
        assert main([*asking, "--status"]) == 0
        assert board.end(notifier)[0] == 0
    assert not (tmp_path / "notifier/notifier.sock").exists()


@pytest.mark.parametrize(
    ("waiting", "attempts", "error", "is_over"),
    [
        pytest.param((), 2, "", True, id="all has arrived"),
        pytest.param(("test-1",), 2, "refused", True, id="the test has failed"),
        pytest.param(("test-1",), 1, "refused", False, id="the error is older than the test"),
        pytest.param(("fault-1",), 2, "", False, id="another message is under way"),
    ],
)
def test_a_test_lasts_until_no_message_waits_or_an_attempt_fails(waiting, attempts, error, is_over):
    assert ReceiverStatus("r1", False, waiting, attempts, error).has_result({"r1": 1}) == is_over
