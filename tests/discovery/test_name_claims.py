"""Which names a node answers for, in virtual time."""

from picluster.discovery.name_claims import NameClaims

WIKI, ADDRESS, NAS = "wiki.local", "192.168.1.60", "192.168.1.20"


def run(claims, until_s):
    """Return the times of the queries, and what was announced."""
    times, announced = [], {}
    while claims.due_s <= until_s:
        now_s = claims.due_s
        questions, records = claims.tick(now_s)
        times += [now_s] * len(questions)
        announced |= records
    return times, announced


def claimed():
    claims = NameClaims(min)
    claims.use_names(0, {WIKI: ADDRESS})
    run(claims, 5)
    return claims


def test_a_name_is_used_only_after_queries_that_span_more_than_a_second():
    claims = NameClaims(min)
    claims.use_names(0, {WIKI: ADDRESS})
    times, announced = run(claims, 2)
    assert (len(times), times[-1] > 1, announced, claims.find_address(WIKI)) == (3, True, {}, "")
    assert run(claims, 3_600) == ([], {WIKI: ADDRESS})


def test_the_same_answer_from_another_node_is_no_conflict():
    claims = claimed()
    claims.hear_addresses(6, WIKI, [ADDRESS])
    claims.hear_goodbye(6, WIKI, ADDRESS)
    assert (claims.find_address(WIKI), claims.taken_names) == (ADDRESS, ())


def test_a_device_keeps_its_name_through_a_reboot_and_loses_it_when_it_is_gone():
    claims = claimed()
    for addresses in (["fe80::1"], [NAS, "fe80::1"], ["fe80::1"]):
        claims.hear_addresses(10, WIKI, addresses)
    assert (claims.find_address(WIKI), claims.taken_names) == ("", ((WIKI, NAS),))
    assert run(claims, 10 + 180)[1] == {}
    assert (run(claims, 10 + 300)[1], claims.taken_names) == ({WIKI: ADDRESS}, ())


def test_a_goodbye_of_the_device_frees_the_name_within_seconds():
    claims = claimed()
    claims.hear_addresses(10, WIKI, [NAS])
    claims.hear_goodbye(20, WIKI, "fe80::1")
    assert claims.taken_names
    claims.hear_goodbye(20, WIKI, NAS)
    assert run(claims, 23)[1] == {WIKI: ADDRESS}


def test_an_edit_interrupts_only_the_names_that_it_changes():
    claims = claimed()
    assert claims.use_names(10, {WIKI: ADDRESS, "git.local": ADDRESS}) == {}
    assert claims.find_address(WIKI) == ADDRESS
    assert claims.use_names(10, {WIKI: "192.168.1.50"}) == {WIKI: ADDRESS}
    assert run(claims, 15)[1] == {WIKI: "192.168.1.50"}


def test_names_are_checked_again_on_another_network():
    claims = claimed()
    claims.check_again(10)
    assert claims.find_address(WIKI) == ""
    assert len(run(claims, 15)[0]) == 3


def test_a_flood_of_queries_gets_one_answer_a_second():
    claims = claimed()
    assert sum(claims.take_turn(10 + number / 128, WIKI) for number in range(3 * 128)) == 3
    assert not claims.take_turn(20, "other.local")
