"""Which certificates are made, renewed, left alone or refused."""

from dataclasses import replace

import pytest

from picluster.errors import PiclusterError
from picluster.sites.certificates.renewal import (
    Certificate,
    CertificateSnapshot,
    Origin,
    Renewal,
    RootCertificate,
    plan_certificate_renewal,
)
from picluster.sites.settings import private_domain_of

DAY_S = 86_400.0
NOW_S = 2e9
ROOT = RootCertificate("picluster home (*.home)", NOW_S + 7000 * DAY_S, "AB:CD")
FRESH = Certificate(("photos.home",), NOW_S, NOW_S + 730 * DAY_S, ROOT.name, Origin.HOUSE)
OWN = replace(FRESH, issuer="R11", origin=Origin.OWN)


def due(found, site="photos.home", roots=True):
    certificates = {} if found is None else {site: found}
    return plan_certificate_renewal(
        CertificateSnapshot(NOW_S, "home.secrets", {"home": ROOT} if roots else {}, certificates, (site,))
    )


def refused(found, site="photos.home", roots=True):
    with pytest.raises(PiclusterError) as caught:
        due(found, site, roots)
    return str(caught.value)


@pytest.mark.parametrize(
    ("site", "domain"),
    [
        ("photos.home", "home"),
        ("a.b.home", "home"),
        ("photos.home.arpa", "home.arpa"),
        ("nas.lan", "lan"),
        ("home", None),
        ("photos", None),
        ("myhome", None),
        ("photos.home.example.com", None),
    ],
)
def test_a_site_has_a_private_domain_or_none(site, domain):
    assert private_domain_of(site) == domain


def test_the_first_site_of_a_domain_brings_its_authority():
    assert due(None, roots=False) == Renewal(("home",), ("photos.home",))
    assert due(None) == Renewal((), ("photos.home",))
    assert due(None, "nas.lan") == Renewal(("lan",), ("nas.lan",))


@pytest.mark.parametrize(
    ("found", "renewed"),
    [
        (FRESH, False),
        (replace(FRESH, begins_s=NOW_S - 486 * DAY_S, ends_s=NOW_S + 244 * DAY_S), False),
        (replace(FRESH, begins_s=NOW_S - 487 * DAY_S, ends_s=NOW_S + 243 * DAY_S), True),
        (replace(FRESH, begins_s=NOW_S - 900 * DAY_S, ends_s=NOW_S - 100 * DAY_S), True),
        (replace(FRESH, begins_s=NOW_S + DAY_S), True),
        (replace(FRESH, names=("other.home",)), True),
        (replace(FRESH, fits_key=False), True),
        (replace(FRESH, origin=Origin.FORMER), True),
    ],
)
def test_a_certificate_of_the_house_is_renewed_when_a_third_of_its_time_is_left_or_it_does_not_fit(found, renewed):
    assert due(found) == Renewal((), ("photos.home",) * renewed)


def test_a_certificate_of_ones_own_is_checked_and_never_replaced():
    assert due(OWN) == Renewal()
    assert due(replace(OWN, names=("*.home",))) == Renewal()
    assert due(OWN, roots=False) == Renewal()
    for found, warning in (
        (replace(OWN, ends_s=NOW_S - DAY_S), "photos.home: its certificate expired on 2033-05-17"),
        (replace(OWN, names=("*.lan", "*.photos.home")), "photos.home: its certificate is for *.lan and *.photos.home"),
    ):
        assert due(found) == Renewal((), (), (warning,))
    assert "the private key in its file belongs to another certificate" in refused(replace(OWN, fits_key=False))


def test_a_public_domain_needs_a_certificate_of_ones_own():
    assert "put your own certificate and key in home.secrets/sites/photos.example.com.pem" in refused(
        None, "photos.example.com"
    )
    assert due(replace(OWN, names=("photos.example.com",)), "photos.example.com") == Renewal()


def test_a_missing_authority_is_not_replaced_behind_the_users_back():
    """All devices would need another root certificate."""
    former = replace(FRESH, origin=Origin.FORMER)
    assert due(former, roots=False) == Renewal(), "it is valid for a long time yet"
    [warning] = due(replace(former, begins_s=NOW_S - 700 * DAY_S, ends_s=NOW_S + 30 * DAY_S), roots=False).warnings
    assert "Restore home.secrets/authority/home.pem from a backup" in warning
    store = CertificateSnapshot(NOW_S, "home.secrets", {}, {"photos.home": former}, ("photos.home", "music.home"))
    with pytest.raises(
        PiclusterError, match=r"^music\.home: .* rm -f home\.secrets/\S+ home\.secrets/sites/photos\.home\.pem"
    ):
        plan_certificate_renewal(store)


def test_all_refusals_are_told_at_once():
    store = CertificateSnapshot(NOW_S, "home.secrets", {}, {}, ("photos.example.com", "photos.home", "shop.example.org"))
    with pytest.raises(PiclusterError) as caught:
        plan_certificate_renewal(store)
    assert [line.partition(":")[0] for line in str(caught.value).splitlines()] == ["photos.example.com", "shop.example.org"]
