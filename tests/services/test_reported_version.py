"""Nodes can compare their versions, and nobody else learns anything from them."""

from picluster.provision.versions import Version
from picluster.services.system.reported_version import read_reported_version


def test_equal_versions_have_equal_digests_only_under_one_key(tmp_path):
    def reported(node, version, key):
        (tmp_path / node).mkdir()
        (tmp_path / node / "version-diary").write_text(version.to_stamp_text())
        (tmp_path / node / "key").write_text(key)
        return read_reported_version("diary", str(tmp_path / node), tmp_path / node / "key")[:2]

    number, digest = reported("pi1", Version(7, "new"), "ours")
    assert (number, reported("pi2", Version(9, "new"), "ours")) == (7, (9, digest))
    assert digest not in (reported("pi3", Version(7, "old"), "ours")[1], reported("pi4", Version(7, "new"), "theirs")[1])
    assert read_reported_version("other", str(tmp_path / "pi1"), tmp_path / "pi1/key") == (0, "", None, False)


def test_a_removal_is_told_by_the_stamp_and_not_by_its_number(tmp_path):
    (tmp_path / "key").write_text("ours")
    for name, version in {"removal": Version(62, "new", is_removal=True), "update": Version(61, "new")}.items():
        (tmp_path / f"version-{name}").write_text(version.to_stamp_text())
        assert read_reported_version(name, str(tmp_path), tmp_path / "key")[3] is version.is_removal
