"""Notifications on Pis that boot: the daemon in its sandbox, set up by `picluster notify`."""

import json
from contextlib import ExitStack

from tests.machines.support.founded import founded
from tests.notifications.receiver import receiving

UNIT = "picluster-notifier.service"


@founded("pi1", "pi2", "pi3", most_s=900.0)
def test_the_owner_hears_of_a_dead_pi_and_of_a_power_cut(stage):
    world = stage.world
    with ExitStack() as stack:
        with world.controller.enter():
            inbox = stack.enter_context(receiving("10.77.0.4"))

        def told(count):
            stage.until(lambda: len(inbox.titles) >= count, f"{count} messages arrive, not only {inbox.titles}", 240)
            return [title.removeprefix("home: ") for title in inbox.titles]

        (stage.desk / "ping").write_text(f"{inbox.url}/ping/secret-uuid\n")
        stage.picluster("notify", "add", "ping", "--secret-file=ping", "--no-up")
        said = stage.picluster("notify", "add", f"--server={inbox.url}", "--yes", most_s=240)
        assert "has accepted the test" in said.text
        assert "secret-uuid" not in said.text
        assert told(1) == ["Notifications work"]
        assert "/ping/secret-uuid" in [request.path for request in inbox.requests]
        assert stage.pi("pi2").run("stat", "--format=%U %a", "/etc/picluster/notify.json").split() == ["root", "600"]

        # The first node is the one that sends.
        world.cut("pi1")
        assert told(2)[1:] == ["pi1 is down"]
        world.plug("pi1")
        assert told(3)[2:] == ["pi1 is back"]

        # The receiver is out of reach, and the message waits while all Pis lose their power.
        inbox.status = 503
        assert "1 message queued" in stage.picluster("notify", "test", code=1, most_s=150).text
        world.cut_all()
        inbox.status = 200
        world.boot_all()
        assert told(5)[3:] == ["Notifications work", "All Pis lost power"]

        listed = json.loads(stage.picluster("notify", "--json", code=None).text)
        assert [node["ok"] for node in listed["nodes"]] == [True] * 3
        stage.picluster("notify", "remove", "ping", "--no-up")
        stage.picluster("notify", "remove", "ntfy", "--yes", most_s=240)
        assert stage.pi("pi2").run("systemctl", "show", "--value", "--property=ActiveState", UNIT).strip() == "inactive"
        assert not stage.pi("pi2").host_path_of("/etc/picluster/notify.json").exists()
        assert len(inbox.titles) == 5
