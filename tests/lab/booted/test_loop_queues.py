"""A lab leaves no short queue on the loop devices that it has used."""

from picluster.lab.booted.card_storage import reset_loop_queues


def test_only_short_queues_of_unused_devices_are_reset(tmp_path):
    settings = [tmp_path / f"loop{number}/queue/nr_requests" for number in range(3)]
    for setting, length in zip(settings, ("8", "8", "64"), strict=True):
        setting.parent.mkdir(parents=True)
        setting.write_text(length)
    (tmp_path / "loop1/loop").mkdir()
    reset_loop_queues(tmp_path)
    assert [setting.read_text() for setting in settings] == ["128", "8", "64"]
