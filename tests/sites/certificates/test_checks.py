"""What `picluster doctor` says about certificates."""

from dataclasses import replace

import pytest

from picluster.core.vitals import Rating
from picluster.monitoring.doctor.evidence import Evidence
from picluster.sites.certificates.checks import check_certificates
from picluster.sites.certificates.renewal import CertificateSnapshot, Origin
from tests.sites.certificates.test_renewal import DAY_S, FRESH, NOW_S, OWN, ROOT


def told(found, site="photos.home", root=ROOT):
    certificates = {} if found is None else {site: found}
    store = CertificateSnapshot(NOW_S, "home.secrets", {"home": root} if root else {}, certificates, (site,))
    return [
        (one.verdict, f"{one.seen}. {one.fix}", one.command)
        for one in check_certificates(Evidence([], place="home.toml", gathered=(store,)))
    ]


@pytest.mark.parametrize(
    ("found", "verdict", "says"),
    [
        (FRESH, Rating.GOOD, "photos.home: until 2035-05-18, issued by picluster home"),
        (None, Rating.BAD, "photos.home has no certificate"),
        (
            replace(FRESH, begins_s=NOW_S - 671 * DAY_S, ends_s=NOW_S + 59 * DAY_S),
            Rating.WARNING,
            "the certificate for photos.home expires on 2033-07-16",
        ),
        (replace(OWN, begins_s=NOW_S - 67 * DAY_S, ends_s=NOW_S + 23 * DAY_S), Rating.GOOD, "issued by R11"),
        (
            replace(OWN, begins_s=NOW_S - 68 * DAY_S, ends_s=NOW_S + 22 * DAY_S),
            Rating.WARNING,
            "Put a new certificate and its key in home.secrets/sites/photos.home.pem",
        ),
        (replace(OWN, ends_s=NOW_S - DAY_S), Rating.BAD, "its certificate expired on 2033-05-17"),
        (replace(OWN, names=("www.home",)), Rating.BAD, "its certificate is for www.home"),
    ],
)
def test_what_browsers_refuse_or_soon_will(found, verdict, says):
    [(judged, seen, command)] = told(found)
    assert (judged, says in seen) == (verdict, True), seen
    assert command == ("" if verdict is Rating.GOOD else "picluster up home.toml")


def test_a_site_that_no_root_certificate_covers():
    [(verdict, seen, command)] = told(None, "photos.example.com")
    assert (verdict, command) == (Rating.BAD, "")
    assert "put your own certificate" in seen


def test_an_authority_that_is_missing_or_ends():
    [(verdict, seen, _)] = told(replace(FRESH, origin=Origin.FORMER), root=None)
    assert (verdict, "Restore home.secrets/authority/home.pem" in seen) == (Rating.WARNING, True)
    _, (verdict, seen, _) = told(FRESH, root=replace(ROOT, ends_s=NOW_S + 364 * DAY_S))
    assert (verdict, "the root certificate for .home expires on" in seen) == (Rating.WARNING, True)


def test_nothing_without_sites():
    assert not list(check_certificates(Evidence([])))
