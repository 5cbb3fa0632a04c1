from dataclasses import replace

from picluster.notifications.new_versions import WEEK_S, is_due, record_version_check
from picluster.notifications.rules.announcer import TEXT_BYTES
from picluster.notifications.rules.ledger import Ledger
from picluster.notifications.settings import Kind, Receiver, Settings, read_settings

PHONE, PING = (
    Receiver("phone", Kind.NTFY, "a", "https://example.org/topic"),
    Receiver("ping", Kind.PING, "b", "https://example.org/"),
)
SETTINGS, NOW_S, WAITING = Settings("key", (PHONE, PING)), 1.8e9, ["notes 1.9 → 1.10"]


def test_one_message_a_week_whichever_nodes_look():
    first, second = (record_version_check(Ledger(), WAITING, SETTINGS, NOW_S + delay_s) for delay_s in (0, 5))
    ledger = record_version_check(first.merge(second), WAITING, SETTINGS, NOW_S + WEEK_S - 60)
    [message] = ledger.messages
    assert message.text.startswith("notes 1.9 → 1.10. To update: picluster services update")
    assert message.waiting == ("a",)
    assert not any(entry.is_open for entry in ledger.entries)
    assert len(record_version_check(ledger, WAITING, SETTINGS, NOW_S + WEEK_S + 60).messages) == 2


def test_a_week_without_news_is_silent():
    ledger = record_version_check(Ledger(), [], SETTINGS, NOW_S)
    assert (ledger.messages, is_due(ledger, SETTINGS, NOW_S + 3_600)) == ((), False)


def test_a_long_list_keeps_the_advice():
    [message] = record_version_check(
        Ledger(), [f"app-{number} 1.9 → 1.10" for number in range(99)], SETTINGS, NOW_S
    ).messages
    assert (len(message.text.encode()) <= TEXT_BYTES, message.text.endswith("notify versions off")) == (True, True)


def test_no_registry_is_asked_if_it_is_switched_off_or_nobody_would_read_it():
    assert read_settings(b'{"key": "of an earlier release"}', "notify.json").new_versions
    assert not is_due(Ledger(), replace(SETTINGS, new_versions=False), NOW_S)
    assert not is_due(Ledger(), replace(SETTINGS, receivers=(PING,)), NOW_S)
