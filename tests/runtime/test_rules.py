"""The decisions of the runtime."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from picluster.core.conditions.reasons import Code
from picluster.core.unit_steps import RESTORE_UNFINISHED
from picluster.runtime.rules.container_firewall import build_name_server_options, list_reachable_resolvers
from picluster.runtime.rules.layer_choice import LayerChange, LayerKey, digest_settings, plan_layer_change
from picluster.runtime.rules.ports import UdpPorts, list_udp_ports
from picluster.runtime.system.logs import complete_log
from picluster.runtime.unit_settings import Ports, UnitSettings, format_settings_lines
from tests.podman import settings_of

FILES = (b"B=2\n\n#c\nA=1\n\n", "C=é".encode(), b"")


@pytest.mark.parametrize(
    ("second_word", "files", "digest"),
    [
        (None, (), "54ba62050e85966c"),
        (None, FILES[:1], "3b224eb4a6793801"),
        (b"x", (), "714e5409058ff773"),
        (b"a\nb", FILES, "93c9c788195295bc"),
    ],
)
def test_layers_of_0_8_keep_their_keys(second_word, files, digest):
    """The digests are those that the shell script of 0.8.0 computes."""
    words = {b"PICLUSTER_WORD_2": second_word, b"PICLUSTER_WORD_1": "z ä".encode()} if second_word else {}
    assert digest_settings("35b2", {b"OTHER": b"1", **words}, files) == digest


@pytest.mark.parametrize(
    ("key", "layers", "change"),
    [
        ("", "", LayerChange()),
        ("", "old-new-s other-new-s", LayerChange(restored="old-new-s")),
        ("arm64 new any", "current old-a-b", LayerChange(restored="current")),
        ("arm64 one s", "current old-a-b other-c-d", LayerChange(("old-a-b",), "old-one-s")),
        ("arm64 new t", "current old-new-any", LayerChange((), "old-new-t", "old-new-any")),
        ("armhf one s", "current old-a-b other-new-s", LayerChange((), "other-one-s", "other-new-s")),
        ("", "current old-a-b", LayerChange((), "other-")),
    ],
)
def test_a_layer_is_used_only_with_its_image_and_settings(key, layers, change):
    assert plan_layer_change(key, layers.split(), LayerKey("arm64", "new", "s")) == change


@pytest.mark.parametrize(
    ("resolv_conf", "servers"),
    [
        ("nameserver 127.0.0.53\n\nnameserver 192.0.2.1\nnameserver 192.0.2.1\nnameserver 192.0.2.2", "192.0.2.1 192.0.2.2"),
        ("nameserver ::1\n#nameserver 192.0.2.1\nnameserver\n", "10.88.0.1"),
    ],
)
def test_the_name_server_forwards_to_servers_that_a_container_can_reach(resolv_conf, servers):
    options = list(build_name_server_options((), list(list_reachable_resolvers(resolv_conf)), "state"))
    assert [word.removeprefix("--server=") for word in options if word.startswith("--server=")] == servers.split()
    assert ("--strict-order" in options) == (len(servers.split()) > 1)


def test_only_published_udp_ports_lose_their_flows():
    ports = (Ports(53, 53, 1, "udp", ""), Ports(10, 20, 3, "udp", "192.0.2.1"), Ports(80, 80, 1, "tcp", ""))
    assert list(list_udp_ports(ports)) == [UdpPorts("", 53, 53), UdpPorts("192.0.2.1", 10, 12)]


@pytest.mark.parametrize(
    ("end", "addition"),
    [
        (b"1 stdout P a\n2 stdout F b\n", b""),
        (b"2 stdo", b"\n"),
        (b"2 stderr P b\n", b"2 stderr F \n"),
        (b"2 stdout P ", b"\n2 stdout F \n"),
    ],
)
def test_a_log_is_continued_on_a_new_line(end, addition):
    assert complete_log(end) == addition


@settings(derandomize=True, max_examples=50, deadline=None)
@given(st.lists(st.text() | st.sampled_from(["%n", "\\", "$$", "\\n", '"', "\udcff"])))
def test_any_word_reaches_the_runtime_unchanged(words):
    unit = "\n".join(format_settings_lines(UnitSettings("id", "podman", command=words)))
    assert list(settings_of(unit).command) == words


def test_the_executor_knows_the_code_of_an_interrupted_restore():
    assert Code(RESTORE_UNFINISHED) is Code.RESTORE_UNFINISHED
