"""`picluster notify`, as far as it needs no nodes."""

import json

import pytest

from picluster.cli.main import main
from picluster.inventory.files import read_inventory
from picluster.notifications.commands.new_receiver import subscription_link
from picluster.notifications.commands.stored_settings import build_node_settings, load_notify_settings
from picluster.notifications.overview import build_overview
from picluster.notifications.settings import Kind, Receiver, Settings
from picluster.notifications.status import ReceiverStatus, Status

SERVER = "--server=http://127.0.0.1:9"


@pytest.fixture
def home(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "home.toml").write_text('[cluster]\nname = "home"\n[nodes.pi1]\naddress = "192.168.1.11"\n')
    (tmp_path / "home.secrets").mkdir(mode=0o700)
    for name in ("cluster.key", "controller"):
        (tmp_path / "home.secrets" / name).touch(mode=0o600)
    return tmp_path / "home.toml"


def notify(*words):
    return main(["notify", *words, "--no-up"])


def add_from_file(home, kind, content, *words):
    (home.parent / "secret").write_text(content)
    return notify("add", kind, "--secret-file=secret", *words)


def test_a_new_topic_is_random_private_and_shown_as_a_code(home, capsys):
    assert notify("add", SERVER) == notify("add", SERVER) == 0
    first, second = load_notify_settings(home).receivers
    assert (first.name, second.name) == ("ntfy", "ntfy-2")
    assert first.url != second.url
    assert (home.parent / "home.secrets/notify.json").stat().st_mode & 0o777 == 0o600
    assert first.url.rpartition("/")[2] in capsys.readouterr().out
    assert main(["notify", "show", "ntfy"]) == 0
    assert "█▀▀▀▀▀█" in capsys.readouterr().out


def test_the_link_has_no_password():
    receiver = Receiver("a", Kind.NTFY, "a", "http://me:word@nas.test:81/topic")
    assert subscription_link(receiver) == ("http://nas.test:81", "topic", "ntfy://nas.test:81/topic?secure=false")


def test_nodes_get_settings_only_while_there_is_a_receiver(home, capsys):
    inventory = read_inventory(home)
    assert build_node_settings(str(home), inventory) is None
    assert add_from_file(home, "webhook", "\ufeffhttp://127.0.0.1:9/path\r\ntoken\r\n") == 0
    [receiver] = build_node_settings(str(home), inventory).receivers
    assert (receiver.url, receiver.token) == ("http://127.0.0.1:9/path", "token")
    assert notify("remove", "webhook") == 0
    assert build_node_settings(str(home), inventory) is None
    capsys.readouterr()
    assert main(["notify", "--json"]) == 0
    assert json.loads(capsys.readouterr().out)["receivers"] == []


@pytest.mark.parametrize(
    ("kind", "content", "reason"),
    [
        ("webhook", "file:///hidden", "not a URL"),
        ("webhook", "http://127.0.0.1:port/hidden", "not a URL"),
        ("webhook", "http://127.0.0.1/hidden ü", "not a URL"),
        ("webhook", "http://[::1/hidden", "not a URL"),
        ("webhook", "http://127.0.0.1/\nhidden token", "token"),
        ("webhook", "", "0 lines"),
        ("ntfy", "http://127.0.0.1/hidden/", "topic"),
        ("apprise", "hidden", "not an Apprise URL"),
        ("apprise", "json://127.0.0.1\nhidden", "second line"),
        ("http://127.0.0.1/hidden", "", "one of ntfy"),
    ],
)
def test_a_bad_address_is_refused_and_not_repeated(home, capsys, kind, content, reason):
    assert add_from_file(home, kind, content) == 2
    error = capsys.readouterr().err
    assert reason in error
    assert "hidden" not in error
    assert load_notify_settings(home) is None


def test_a_name_or_an_address_is_taken_once(home, capsys):
    assert add_from_file(home, "ping", "http://127.0.0.1:9/a") == 0
    assert add_from_file(home, "ping", "http://127.0.0.1:9/a") == 2
    assert add_from_file(home, "ping", "http://127.0.0.1:9/b", "--name=ping") == 2
    assert notify("remove", "pong") == 2
    assert "ping" in capsys.readouterr().err
    assert len(load_notify_settings(home).receivers) == 1


def test_without_a_terminal_no_public_server_is_chosen(home, capsys):
    assert notify("add") == 2
    assert "--server" in capsys.readouterr().err
    assert load_notify_settings(home) is None


@pytest.mark.parametrize(("content", "mode", "reason"), [("[", 0o600, "damaged"), ('{"key": ""}', 0o644, "chmod 600")])
def test_a_damaged_or_open_file_is_refused(home, capsys, content, mode, reason):
    file = home.parent / "home.secrets/notify.json"
    file.write_text(content)
    file.chmod(mode)
    assert notify("add", SERVER) == 2
    assert reason in capsys.readouterr().err
    assert file.read_text() == content


def test_the_overview_names_waiting_messages_and_nodes_that_do_not_hear_each_other():
    settings = Settings("key", (Receiver("phone", Kind.NTFY, "a", "https://nas.test/hidden"),))
    failing = (ReceiverStatus("a", False, ("test-1",), 1, "nas.test does not answer"),)
    answers = {
        "pi1": Status(True, ("pi2",), failing, ("node:pi3",), ()),
        "pi2": Status(False, (), failing, (), ()),
        "pi3": "no answer on port 22",
    }
    found = build_overview(settings, answers, "pi1", test=True)
    assert not found.is_well
    assert [line[:70] for line in found.format_lines()] == [
        "✗ phone  nas.test  1 message queued, pi1: nas.test does not answer",
        "✗ pi2    its notifier cannot reach pi1, so you get duplicate messages.",
        "✗ pi3    no answer on port 22",
        "! unresolved faults: node:pi3",
    ]


def test_the_weekly_message_is_switched_off_and_on(home):
    assert notify("add", SERVER) == 0
    for word, code, is_on in (("off", 0, False), ("never", 2, False), ("on", 0, True)):
        assert (notify("versions", word), build_node_settings(str(home), read_inventory(home)).new_versions) == (code, is_on)
