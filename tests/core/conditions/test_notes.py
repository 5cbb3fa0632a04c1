"""Reasons in files and in JSON."""

from picluster.core.conditions.reasons import (
    SENTENCES,
    Code,
    Reason,
    encode_reasons,
    extract_error_reason,
    make_reason,
    parse_reasons,
)
from picluster.core.model.serialization import from_plain
from picluster.core.model.services import ServiceReport, ServiceState
from picluster.errors import VolumeError


def test_a_sentence_in_a_file_is_only_shown():
    sentence = str(make_reason(Code.NO_DEVICE, "/dev/ttyUSB0"))
    assert parse_reasons(sentence) == (make_reason(Code.OTHER, sentence),)
    assert ServiceReport("home", ServiceState.MISSING, note=sentence).find_reason(Code.NO_DEVICE) is None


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
