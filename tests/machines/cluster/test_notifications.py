"""Notifications on Pis that boot: the daemon in its sandbox, set up by `picluster notify`.

Not covered: Apprise inside that sandbox, and the weekly message about new images.
"""

import json
import re
from contextlib import ExitStack

from tests.machines.support.founded import founded
from tests.notifications.receiver import receiving

UNIT = "picluster-notifier.service"
INFO, WARNING, BAD = "white_check_mark", "warning", "rotating_light"
"""The tags that ntfy shows for each severity."""


@founded("pi1", "pi2", "pi3", most_s=900.0)
def test_the_owner_hears_of_a_dead_pi_and_of_a_power_cut(stage):
    world = stage.world
    with ExitStack() as stack:
        with world.controller.enter():
            inbox = stack.enter_context(receiving("10.77.0.4"))

        def told(count):
            """Return the Pis that each title names, and the message's tag."""
            stage.until(lambda: len(inbox.titles) >= count, f"{count} messages arrive, not only {inbox.titles}", 240)
            messages = (request.content for request in inbox.requests if request.method == "POST")
            return [(re.findall(r"pi\d", message["title"]), *message["tags"]) for message in messages]

        (stage.desk / "ping").write_text(f"{inbox.url}/ping/secret-uuid\n")
        stage.picluster("notify", "add", "ping", "--secret-file=ping", "--no-up")
        said = stage.picluster("notify", "add", f"--server={inbox.url}", "--yes", most_s=240)
        assert "✓ ntfy" in said.text
        assert "secret-uuid" not in said.text
        assert told(1) == [([], INFO)]
        assert "/ping/secret-uuid" in [request.path for request in inbox.requests]
        assert stage.pi("pi2").run("stat", "--format=%U %a", "/etc/picluster/notify.json").split() == ["root", "600"]

        # The first node is the one that sends.
        world.cut("pi1")
        assert told(2)[1:] == [(["pi1"], BAD)]
        world.plug("pi1")
        assert told(3)[2:] == [(["pi1"], INFO)]

        # The receiver is out of reach, and the message waits while all Pis lose their power.
        inbox.status = 503
        assert "✗ ntfy" in stage.picluster("notify", "test", code=1, most_s=150).text
        world.cut_all()
        inbox.status = 200
        world.boot_all()
        assert told(5)[4] in (([], WARNING), ([], BAD)), "the power cut is about no single Pi"
        assert inbox.titles[3] == inbox.titles[0], "the test has waited"

        listed = json.loads(stage.picluster("notify", "--json", code=None).text)
        assert [node["ok"] for node in listed["nodes"]] == [True] * 3
        stage.picluster("notify", "remove", "ping", "--no-up")
        stage.picluster("notify", "remove", "ntfy", "--yes", most_s=240)
        assert stage.pi("pi2").run("systemctl", "show", "--value", "--property=ActiveState", UNIT).strip() == "inactive"
        assert not stage.pi("pi2").host_path_of("/etc/picluster/notify.json").exists()
        assert len(inbox.titles) == 5
