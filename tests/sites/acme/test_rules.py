"""When nodes ask for a certificate, what they keep of each other's histories, and what they report."""

import itertools
from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as some

from picluster.sites.acme.rules.history import (
    Attempt,
    CertificateHistory,
    IssuedCertificate,
    Outcome,
    merge_certificate_histories,
)
from picluster.sites.acme.rules.lego_output import redact_credentials, summarize_lego_error
from picluster.sites.acme.rules.notes import find_renewal_problem, lacks_certificate
from picluster.sites.acme.rules.schedule import compute_next_attempt_s, needs_new_certificate
from picluster.sites.acme.settings import LETS_ENCRYPT, Domain, add_propagation_timeout

HOUR_S, DAY_S, NOW_S = 3_600, 86_400, 2_000_000_000
DOMAIN = Domain("example.org", ("*.example.org",), "desec", "me@example.org")
ISSUED = IssuedCertificate("pem", DOMAIN.names, LETS_ENCRYPT, NOW_S, NOW_S + 90 * DAY_S)


def attempt(at_s, outcome=Outcome.FAILED, setup="a"):
    return Attempt(at_s, "pi1", DOMAIN.names, LETS_ENCRYPT, setup, outcome, "wrong token" * (outcome is Outcome.FAILED))


def is_within(times_s, at_once, refill_s):
    pairs = itertools.combinations(enumerate(times_s), 2)
    return all(last - first + 1 <= at_once + (last_s - first_s) / refill_s for (first, first_s), (last, last_s) in pairs)


@settings(max_examples=25, deadline=None)
@given(some.lists(some.tuples(some.sampled_from(Outcome), some.sampled_from("ab")), min_size=30, max_size=60))
def test_the_most_eager_cluster_stays_within_the_limits_of_lets_encrypt(results):
    """Its certificates are always due, its nodes die during attempts, and its owner keeps changing the token."""
    history, now_s, made = CertificateHistory(), NOW_S, []
    for outcome, setup in results:
        now_s = max(now_s + 1, compute_next_attempt_s(DOMAIN, setup, history, now_s))
        made.append(attempt(now_s, outcome, setup))
        history = merge_certificate_histories(DOMAIN, history, CertificateHistory(attempts=(made[-1],)))
    assert is_within([one.at_s for one in made if one.outcome is not Outcome.FAILED], 5, 34 * HOUR_S)
    assert is_within([one.at_s for one in made if one.outcome is not Outcome.ISSUED], 5, 720)


def test_the_pause_after_a_failure_doubles_up_to_twelve_hours():
    history, now_s, pauses = CertificateHistory(), NOW_S, []
    for _ in range(20):
        history = merge_certificate_histories(DOMAIN, history, CertificateHistory(attempts=(attempt(now_s),)))
        pauses.append((compute_next_attempt_s(DOMAIN, "a", history, now_s) - now_s) / 60)
        now_s += pauses[-1] * 60
    assert pauses == [5, 10, 20, 40, 80, 160, 320, 640, *[720] * 12]


def test_an_attempt_by_a_clock_that_was_far_ahead_blocks_nothing():
    assert compute_next_attempt_s(DOMAIN, "a", CertificateHistory(attempts=(attempt(NOW_S + 900 * DAY_S),)), NOW_S) <= NOW_S


@pytest.mark.parametrize("lifetime_s", [6 * DAY_S, 45 * DAY_S, 90 * DAY_S])
def test_it_is_due_by_a_share_of_its_lifetime(lifetime_s):
    history = CertificateHistory(replace(ISSUED, ends_s=NOW_S + lifetime_s))
    assert [needs_new_certificate(DOMAIN, history, NOW_S + share * lifetime_s) for share in (-9, 0.66, 0.67)] == [
        False,
        False,
        True,
    ]


def test_it_is_due_for_another_name_or_authority_but_not_for_fewer_names():
    assert needs_new_certificate(replace(DOMAIN, names=("*.example.org", "example.org")), CertificateHistory(ISSUED), NOW_S)
    assert needs_new_certificate(replace(DOMAIN, server="https://ca.example.org/"), CertificateHistory(ISSUED), NOW_S)
    assert not needs_new_certificate(
        DOMAIN, CertificateHistory(replace(ISSUED, names=("*.example.org", "example.org"))), NOW_S
    )


def test_histories_merge_to_the_newest_certificate_that_suits_in_any_order():
    newer = replace(ISSUED, pem="newer", begins_s=NOW_S + 1)
    staging = replace(ISSUED, server="https://staging.example.org/", begins_s=NOW_S + 2)
    begun, ended = attempt(NOW_S, Outcome.UNKNOWN), attempt(NOW_S, Outcome.ISSUED)
    for first, second, third in itertools.permutations(
        [CertificateHistory(ISSUED, (begun,)), CertificateHistory(newer, (ended,)), CertificateHistory(staging)]
    ):
        assert merge_certificate_histories(
            DOMAIN, merge_certificate_histories(DOMAIN, first, second), third
        ) == CertificateHistory(newer, (ended,))


@pytest.mark.parametrize(
    ("history", "days", "note", "lacks"),
    [
        (CertificateHistory(), 0, "waiting for a certificate for example.org", True),
        (CertificateHistory(None, (attempt(NOW_S),)), 0, "no certificate for example.org: wrong token", True),
        (CertificateHistory(None, (attempt(NOW_S, setup="old"),)), 0, "waiting for a certificate for example.org", True),
        (
            CertificateHistory(None, tuple(attempt(NOW_S, setup=setup) for setup in "wxyz")),
            0,
            "no certificate for example.org: the rate limit allows the next attempt in 15 min",
            True,
        ),
        (CertificateHistory(ISSUED), 61, "", False),
        (CertificateHistory(ISSUED, (attempt(NOW_S + 60 * DAY_S),)), 61, "example.org was not renewed: wrong token", False),
        (CertificateHistory(ISSUED), 68, "example.org was not renewed: no new certificate has reached this node", False),
    ],
)
def test_what_a_node_reports(history, days, note, lacks):
    found = find_renewal_problem(DOMAIN, "a", history, NOW_S + days * DAY_S)
    assert (str(found or ""), found is not None and lacks_certificate(found)) == (note, lacks)


def test_no_token_gets_from_legos_output_into_the_log_or_the_note():
    output = (
        "2026/01/02 03:04:05 Could not obtain certificates:\n\terror: one or more domains had a problem:\n"
        "[*.example.org] [*.example.org] acme: error presenting token: duckdns: "
        'Get "https://www.duckdns.org/update?token=se%2Bcret": no route to 10.0.0.1:53 for se+cret and other-secret\n\n'
    )
    variables = {"DUCKDNS_TOKEN": "se+cret", "TOKENS": "a.org:first,b.org:other-secret", "A_NAMESERVER": "10.0.0.1:53"}
    cleaned = redact_credentials(output, variables)
    assert "cret" not in cleaned
    assert summarize_lego_error(cleaned) == "duckdns: no route to 10.0.0.1:53 for *** and ***"


def test_a_secret_that_contains_another_is_hidden_completely():
    variables = {"API_USER": "account-name", "API_TOKEN": "account-name-and-key"}
    assert redact_credentials("account-name-and-key was refused", variables) == "*** was refused"


def test_slow_providers_get_more_time_unless_the_user_has_set_it():
    assert add_propagation_timeout("ionos", {"IONOS_API_KEY": "a"}) == {
        "IONOS_API_KEY": "a",
        "IONOS_PROPAGATION_TIMEOUT": "900",
    }
    assert add_propagation_timeout("desec", {"DESEC_PROPAGATION_TIMEOUT": "5"}) == {"DESEC_PROPAGATION_TIMEOUT": "5"}


def test_a_failure_after_a_cname_record_names_it():
    output = '[INFO] Found CNAME entry for "_acme-challenge.example.org.": "home.example.net."\nno start of authority\n'
    assert summarize_lego_error(output) == "lego followed a CNAME record: no start of authority"
