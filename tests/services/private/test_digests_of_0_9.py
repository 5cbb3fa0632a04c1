"""Data names the version that wrote it, and a layer its settings. These digests were computed by picluster 0.9.0."""

from picluster.provision.versions import Version, stamp_name
from tests.services.private.example import Example

VERSIONS = {"box": "b177ceb03559ed15", "notes-web": "d89d51e8b4972bfe", "notes-db": "d89d51e8b4972bfe"}
LAYERS = {"notes-web": "95c61ae0d2fc6c67", "notes-db": "89ff4f64142a4fae"}


def test_versions_and_layers_have_the_digests_of_0_9(tmp_path):
    example = Example(tmp_path)
    stamps = example.nodes["pi1"].stamps
    versions = {name: Version.from_stamp_text(stamps[stamp_name(name)]).digest for name in ("box", "notes-web", "notes-db")}
    layers = {name: example.find_service(name).layer.settings for name in ("notes-web", "notes-db")}
    assert (versions, layers) == (VERSIONS, LAYERS)
