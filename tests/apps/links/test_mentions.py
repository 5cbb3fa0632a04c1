"""Which words of settings are taken for hosts."""

import pytest

from picluster.apps.links.mentions import find_mentions, guess_ports


@pytest.mark.parametrize(
    ("text", "ports"),
    [
        ('- targets: ["notes:80", "notes:81"]', [80, 81]),
        ("proxy_pass http://notes/api;", [80]),
        ("URL=postgres://notes:word@notes/notes", [5432]),
        ("URL=postgres://notes:1234@other/", []),
        ("mosquitto_pub -h notes -t notes", [0]),
        ('{"notes": 1, "hostname": "notes"}', [0]),
        ("DB_HOST=notes", [0]),
        ("POSTGRES_USER=notes\nPOSTGRES_DB=notes\njob_name: notes", []),
        ("notes.home my-notes /srv/notes notes/a notes=1\nnotes:", []),
        ("# server notes:80", []),
    ],
)
def test_a_name(text, ports):
    assert [mention.port for mention in find_mentions(text, ["notes"])] == ports


@pytest.mark.parametrize(
    ("text", "ports"),
    [
        ("A=10.0.0.1:3000", [3000]),
        ("A=10.0.0.1:22", []),
        ("MQTT_HOST=10.0.0.1", [1883]),
        ("WIKI=10.0.0.1", [3000]),
        ("HOST=10.0.0.1\nPORT=3000", [3000]),
        ("HOST=10.0.0.1\nOTHER=10.0.0.11", [1883, 3000]),
    ],
)
def test_the_port_at_an_address(text, ports):
    [mention] = find_mentions(text, ["10.0.0.1"])
    assert guess_ports(mention, text, {1883: frozenset({"broker"}), 3000: frozenset({"wiki"})}) == ports
