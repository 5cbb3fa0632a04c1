from picluster.volumes.system.write_rate import WriteRate


def test_the_rate_is_that_of_the_last_day_without_the_start_and_begins_again_after_a_pause():
    now = {"s": 1, "bytes": 0}
    rate = WriteRate(lambda: now["bytes"], lambda: now["s"])

    def after(minutes, mb_a_minute):
        for _ in range(minutes):
            now["s"], now["bytes"] = now["s"] + 60, now["bytes"] + mb_a_minute * 1_000_000
            found = rate.mb_a_day()
        return found

    assert [after(5, 900), after(60, 1), after(1_500, 2)] == [None, 1_440, 2_880]
    now["s"] += 7_200
    assert after(1, 2) is None
