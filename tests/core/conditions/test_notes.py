"""Sentences of earlier releases become codes, and the sentences that these releases decide by stay."""

import pytest

from picluster.core.conditions.notes import (
    encode_reasons,
    filter_notices,
    format_unable_note,
    is_lossy,
    parse_reasons,
    parse_unable_addresses,
)
from picluster.core.conditions.reasons import SENTENCES, Code, Reason, describe_reasons, extract_error_reason, make_reason
from picluster.core.model.serialization import from_plain
from picluster.core.model.services import ServiceReport, ServiceState
from picluster.errors import VolumeError

OF_0_3 = {
    "no /dev/ttyUSB0": [make_reason(Code.NO_DEVICE, "/dev/ttyUSB0")],
    "no image; run picluster up": [Reason(Code.NO_IMAGE)],
    "needs 900 MB of memory, and this board has 512": [make_reason(Code.LOW_MEMORY, 900, 512)],
    "its data is only on pi1 and pi2": [make_reason(Code.DATA_ONLY_ON, "pi1 and pi2")],
    "its newest data is on pi1": [make_reason(Code.DATA_ELSEWHERE, "pi1")],
    "one copy of its data; pi2 gets one: 43 %, 1.2 GB so far": [
        Reason(Code.ONE_COPY),
        make_reason(Code.COPY_UNDER_WAY, "pi2", "43 %, 1.2 GB so far"),
    ],
    "volume home is 85 % full": [make_reason(Code.VOLUME_LOW, "home", 85)],
    "its last stop needed SIGKILL; volume home is full": [
        Reason(Code.NEEDED_SIGKILL),
        make_reason(Code.VOLUME_FULL, "home"),
    ],
    "waiting for a certificate for example.org": [make_reason(Code.CERTIFICATE_AWAITED, "example.org")],
    "no certificate for example.org: wrong token": [make_reason(Code.CERTIFICATE_MISSING, "example.org", "wrong token")],
    "its link loses about 20 % of its packets": [make_reason(Code.LINK_LOSSY, 20)],
    "web at pi1 does not answer broadcasts": [make_reason(Code.NO_BROADCASTS, "web", "pi1")],
    "no answer for router.lan": [make_reason(Code.OTHER, "no answer for router.lan")],
}


@pytest.mark.parametrize(("note", "reasons"), OF_0_3.items())
def test_both_releases_understand_each_other(note, reasons):
    assert list(parse_reasons(note)) == reasons
    assert describe_reasons(reasons) == note
    assert list(parse_reasons(encode_reasons(*reasons))) == reasons


def test_a_check_that_quotes_a_sentence_keeps_its_code():
    failed = make_reason(Code.CHECK_FAILED, "no /dev/null; volume home is full")
    report = ServiceReport("home", ServiceState.UNHEALTHY, reasons=parse_reasons(encode_reasons(failed)))
    assert (report.reasons, report.find_reason(Code.NO_DEVICE, Code.VOLUME_FULL)) == ((failed,), None)


def test_a_code_of_a_later_release_and_missing_values_are_shown():
    assert str(from_plain(Reason, {"code": "on-fire", "values": ["it burns"]})) == "it burns"
    assert str(Reason(Code.VOLUME_LOW, ("home",))) == "volume home is ? % full"


def test_an_error_carries_its_reason():
    error = VolumeError(lost := make_reason(Code.DATA_LOST, "home"))
    assert (str(error), extract_error_reason(error)) == (str(lost), lost)
    assert extract_error_reason(OSError("gone")) == make_reason(Code.OTHER, "gone")


def test_only_codes_with_free_text_have_no_sentence():
    assert set(Code) - SENTENCES.keys() == {Code.OTHER, Code.ENDED, Code.CHECK_FAILED, Code.HANDOVER}


FIRST_VALUES = {Code.NO_DEVICE: "/dev/ttyUSB0", Code.DATA_WAITS: "waits for pi2"}


@pytest.mark.parametrize("code", [code for code in SENTENCES if code is not Code.READING])
def test_each_sentence_is_read_as_its_own_code(code):
    """Otherwise a node of an earlier release, which passes on only the sentence, would change its meaning."""
    sent = Reason(code, (FIRST_VALUES.get(code, "12"), "34", "56", "78")[: SENTENCES[code].count("{}")])
    assert parse_reasons(str(sent)) == (sent,)
    assert filter_notices(code, ["something else", str(sent)]) == [str(sent)]
    assert is_lossy(str(sent)[:20]) is (code is Code.LINK_LOSSY)


@pytest.mark.parametrize(
    ("note", "addresses"),
    [
        (format_unable_note({"web": "no /dev/a", "dns": "pihole: failed"}), {"web", "dns"}),
        ("cannot hold web, dns", {"web", "dns"}),
        ("web: on standby", set()),
        ("", set()),
    ],
)
def test_a_heartbeat_names_the_addresses_that_its_node_cannot_hold(note, addresses):
    assert parse_unable_addresses(note) == addresses
