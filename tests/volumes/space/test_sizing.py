"""The rules for the size of a growing volume, and what the owner is told when one runs full."""

import itertools

import pytest

from picluster.core.conditions.reasons import encode_reasons, parse_reasons
from picluster.core.conditions.volume_status import advise_on_space, build_space_reason
from picluster.core.model.volume_space import CARD_RESERVE_BYTES, Space, SpaceLimit
from picluster.volumes.space.sizing import (
    MIB,
    Chunk,
    Usage,
    choose_reservation,
    choose_size,
    choose_smaller_size,
    has_surplus,
)

MB = 1_000_000


def test_free_space_within_and_between_chunks_adds_up_when_the_card_is_short():
    usage = Usage(1_900 * MB, 1_900 * MB, 1_350 * MB, 530 * MB)
    assert has_surplus(usage, 256 * MIB, 0)
    assert not has_surplus(usage, 256 * MIB, 9_000 * MB)


def test_an_offer_can_be_kept_and_a_second_look_changes_nothing():
    for reserved, offered, room in itertools.product((288, 4_000), (0, 16, 700, 20_000), range(-900, 21_000, 97)):
        size = choose_size(Usage((reserved + offered) * MIB, reserved * MIB, 0, 0), room * MIB)
        assert 0 <= size - reserved * MIB <= (room * MIB + CARD_RESERVE_BYTES // 3 if room > 0 else 0)
        assert size >= (reserved + room - 272) * MIB
        assert choose_size(Usage(size, reserved * MIB, 0, 0), room * MIB) == size


@pytest.mark.parametrize(("end", "room", "reserved"), [(100, 5_000, 288), (512, 5_000, 576), (512, -100, 512)])
def test_chunks_are_reserved_in_any_case_and_a_margin_if_there_is_room(end, room, reserved):
    assert choose_reservation(Usage(5_000 * MIB, 288 * MIB, 0, 0), end * MIB, room * MIB) == reserved * MIB


@pytest.mark.parametrize(
    ("end", "used", "size"), [(1_024, 16, 1_088), (256, 16, 528), (4_000, 16, 3_744), (4_000, 3_500, None)]
)
def test_a_step_down_moves_at_most_one_chunk_and_leaves_the_app_room(end, used, size):
    usage = Usage(9_000 * MIB, 4_000 * MIB, 0, used * MIB)
    assert choose_smaller_size(usage, Chunk((end - 256) * MIB, end * MIB)) == (size and size * MIB)


@pytest.mark.parametrize(
    ("limit", "app_bytes", "said", "unsaid"),
    [
        (
            SpaceLimit.SIZE,
            370 * MB,
            "files take 370 MB. To let it grow automatically, remove size from [apps.camera]",
            "Snapshots",
        ),
        (SpaceLimit.SIZE, 147 * MB, "(picluster services kept) take about 230 MB", "Delete files"),
        (SpaceLimit.CARD, None, "Its card is nearly full", "size"),
        (SpaceLimit.DISK, None, "Its disk is nearly full", "size"),
        (SpaceLimit.MIRROR, None, "set a larger size", "grow"),
    ],
)
def test_the_advice_fits_the_limit(limit, app_bytes, said, unsaid):
    [cause] = parse_reasons(encode_reasons(build_space_reason("camera", Space(380 * MB, 0), limit, app_bytes)))
    advice, _ = advise_on_space(cause, "apps.camera")
    assert str(cause) == "volume camera is full"
    assert said in advice
    assert unsaid not in advice
