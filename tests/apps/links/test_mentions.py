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


@pytest.mark.parametrize(
    ("text", "is_call"),
    [
        ("10.0.0.1 nas.home", False),
        ("  10.0.0.1\tnotes notes.home  # the old Pi", False),
        ('    "10.0.0.1 nas.home",', False),
        ('hosts = [ "10.0.0.2 a.home", "10.0.0.1 nas.home" ]', False),
        ("FTLCONF_dns_hosts=10.0.0.1 nas.home;10.0.0.1 b.home", False),
        ("address=/home/10.0.0.1", False),
        ("host-record=nas.home,10.0.0.1", False),
        ("dhcp-host=dc:a6:32:00:00:01,10.0.0.1,nas", False),
        ("      answer: 10.0.0.1", False),
        ('local-data: "nas.home. A 10.0.0.1"', False),
        ("nas  300  IN  A  10.0.0.1", False),
        ("10.0.0.1", True),
        ("10.0.0.1 1883", True),
        ("address 10.0.0.1", True),
        ("address=10.0.0.1", True),
        ("server=10.0.0.1#5335", True),
        ('SERVERS="10.0.0.1 other"', True),
        ("mosquitto_pub -h 10.0.0.1 topic", True),
        ('upstreams = [ "10.0.0.1" ]', True),
    ],
)
def test_a_dns_record_is_no_call(text, is_call):
    assert len(list(find_mentions(text, ["10.0.0.1", "notes"]))) == is_call
