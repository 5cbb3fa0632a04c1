"""The names are stored on the Pis, so they are spelled out here."""

import pytest

from picluster.volumes.rules.kept_names import classify_only_copy, expires, name_kept_snapshot, parse_kept_snapshot


@pytest.mark.parametrize(
    ("name", "may_expire", "only_copy"),
    [
        ("before-1", True, None),
        ("last-seconds-copy-3-7", True, None),
        ("rehearsal", True, None),
        ("first", True, None),
        ("part", True, None),
        ("damaged-copy-3-7", False, None),
        ("update-1", False, "failed-update"),
        ("rolled-back-1", False, "rolled-back"),
        ("copy-3-7", False, "not-copied"),
        ("party-photos", False, "not-copied"),
    ],
)
def test_only_dispensable_data_expires_and_the_owner_is_told_of_the_rest(name, may_expire, only_copy):
    kind = classify_only_copy(name)
    assert (expires(name), kind and kind.value) == (may_expire, only_copy)


@pytest.mark.parametrize(
    ("name", "identity"), [("damaged-copy-3-7", ""), ("damaged-copy-3-7-ab12", "ab12"), ("damaged-copy-3-7-ab-12", "ab-12")]
)
def test_a_name_gives_back_its_snapshot_and_identity(name, identity):
    """They decide whether the data in use has continued from a damaged replica, which may then be deleted."""
    assert name_kept_snapshot("damaged-", "3-7", identity) == name
    assert parse_kept_snapshot(name) == ("3-7", identity)
