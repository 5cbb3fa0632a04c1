"""The manual's first tutorial, typed as printed: from fresh cards to a page that survives a pulled plug."""

import http.client
import json
import tomllib
from contextlib import closing

from tests.machines.support.fresh import YES, card_of, fresh
from tests.support.manual import ROOT, list_examples

PAGE = ROOT / "docs/start/first-cluster.md"
ENTER = (r"\]:? $", "")


def list_lines():
    return [example.line.split() for example in list_examples(PAGE.read_text(encoding="utf-8"))]


def test_the_tutorial_has_four_commands():
    assert list(dict.fromkeys(words[0] for words in list_lines())) == ["new", "image", "up", "watch"]


def ask_names(stage, address, times=12):
    """Return the names of the Pis that answer, with "" for a lost request."""

    def ask():
        try:
            with closing(http.client.HTTPConnection(address, timeout=5)) as connection:
                connection.request("GET", "/name")
                response = connection.getresponse()
                return response.read().decode().strip() if response.status == 200 else ""
        except OSError:
            return ""

    with stage.world.controller.enter():
        return {ask() for _ in range(times)}


def boot_new_card(stage, name):
    """Stand in for `image flash`, since the lab has no card reader: the Pi gets its keys and its host name."""
    stage.world.flash(name, card_of(stage, name))
    stage.world.plug(name)
    stage.world.wait_for_ssh(name)
    stage.pi(name).run("sh", "-ec", f"echo {name} >/etc/hostname; hostname {name}; systemctl restart avahi-daemon")


def set_up_as_printed(stage):
    """Type the tutorial's commands up to `watch`, and return the floating address."""
    new, *flashes, up, _watch = list_lines()
    print(stage.picluster(*new, answers=[ENTER] * 7).screen)
    for words in flashes:
        boot_new_card(stage, words[-1])
    address = tomllib.loads((stage.desk / "home.toml").read_text())["addresses"]["web"]["address"]
    said = stage.picluster(*up, answers=[(YES, "y")] * 3, most_s=600.0)
    print(said.screen)
    assert f"http://{address}/" in said.screen
    assert "picluster watch" in said.screen
    return address


@fresh(3, powered=False, most_s=1_200.0)
def test_the_page_survives_a_pulled_plug_and_can_be_removed(stage):
    """The unit of "hello" has no [Install] section, so this also shows that such a unit starts at boot."""
    address = set_up_as_printed(stage)
    everyone = set(stage.names)
    stage.until(lambda: ask_names(stage, address) == everyone, "all Pis take turns")
    assert stage.pi("pi1").run("sh", "-c", "stat -c %u /proc/$(systemctl show -P MainPID hello)") != "0"

    [web] = json.loads(stage.picluster("status", "--json", code=None).text)["cluster"]["addresses"]
    stage.world.cut(web["holder"])
    stage.until(lambda: ask_names(stage, address) == everyone - {web["holder"]}, "the others carry on")
    stage.world.plug(web["holder"])
    stage.until(lambda: ask_names(stage, address) == everyone, "it answers again after its boot", 180.0)

    stage.picluster("services", "remove", "hello", "--yes")
    stage.picluster("up", "--yes")
    assert ask_names(stage, address, times=1) == {""}
    assert "hello" not in stage.pi("pi1").run("systemctl", "show", "--property=Wants", "multi-user.target")
