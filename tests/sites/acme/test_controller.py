"""`[certificates]` on the controller: the inventory, the token, and what `up` and `doctor` say."""

import itertools
from dataclasses import replace

import pytest

from picluster.core.model.services import RunMode, ServiceState
from picluster.core.model.snapshot import ClusterSnapshot, QuorumView, ServiceNodeView, ServiceView
from picluster.core.vitals import Rating
from picluster.errors import InventoryError, PiclusterError
from picluster.inventory import load
from picluster.inventory.loader import list_inventory_warnings
from picluster.monitoring.doctor.evidence import Evidence, ExaminedNode
from picluster.provision.facts import Facts
from picluster.provision.secrets import Secrets
from picluster.services.install.service_files import read_service_files
from picluster.sites.acme.settings import SERVICE, read_credentials
from picluster.sites.acme.waiting import wait_for_public_certificates
from picluster.sites.certificates.checks import check_certificates
from picluster.sites.certificates.renewal import Certificate, CertificateSnapshot, Origin
from picluster.sites.commands.site_certificates import prepare_certificates
from picluster.sites.settings import Sites
from tests.support.notes import reasons_in

HOME = '[cluster]\nname = "home"\n[nodes.pi1]\n[nodes.pi2]\n[nodes.pi3]\n[addresses.web]\naddress = "192.0.2.50"\n'
SECTION = '[certificates."example.org"]\nprovider = "desec"\n'
DAY_S = 86_400


def inventory_with(*sites, section=SECTION):
    return load(HOME + "".join(f'[sites."{site}"]\nto = "192.0.2.9:80"\n' for site in sites) + section, "home.toml")


def noting(*notes):
    reports = tuple(
        ServiceNodeView(f"pi{number}", ServiceState.RUNNING, 9, reasons=reasons_in(note))
        for number, note in enumerate(notes)
    )
    service = ServiceView(SERVICE, "", RunMode.EVERYWHERE, None, reports)
    return ClusterSnapshot("home", "", (), (), QuorumView((), (), 0), services=(service,))


def test_sites_share_wildcards_and_belong_to_the_longest_domain():
    sites = (
        "a.example.org",
        "b.example.org",
        "example.org",
        "c.d.example.org",
        "e.lab.example.org",
        "myexample.org",
        "f.home",
    )
    inventory = inventory_with(*sites, section=SECTION + SECTION.replace("example", "lab.example"))
    assert {domain.name: domain.names for domain in inventory.setting(Sites).public_domains} == {
        "example.org": ("*.d.example.org", "*.example.org", "example.org"),
        "lab.example.org": ("*.lab.example.org",),
    }


def test_a_site_at_the_domain_itself_does_not_hide_its_other_names_from_the_house():
    dns = '[services.dns]\nunit = "dnsmasq.service"\nrun = "everywhere"\n'
    service = inventory_with("example.org", "a.example.org", section=SECTION + dns).services[0]
    lines = "".join(text for _, text in service.made_files).splitlines()
    assert "host-record=example.org,192.0.2.50" in lines
    assert [line for line in lines if line.startswith("local=")] == ["local=/a.example.org/"]


@pytest.mark.parametrize(
    ("section", "says"),
    [
        ('[certificates."example.org"]\n', 'provider = "desec"'),
        ('[certificates.example.org]\nprovider = "desec"\n', "needs quotes"),
        (SECTION.replace("desec", "manual"), "unattended"),
        (SECTION.replace("example.org", "home"), "not a public domain"),
        (f'{SECTION}email = "../me@example.org"\n', "not an e-mail address"),
        (f'{SECTION}server = "http://ca.example.org/"\n', "HTTPS URL"),
        (f'{SECTION}token = "secret"\n', "unknown key"),
        (f'{SECTION}[services.certificates]\nunit = "a"\nrun = "everywhere"\n', "Rename"),
    ],
)
def test_mistakes_are_named(section, says):
    with pytest.raises(InventoryError, match=says):
        inventory_with("photos.example.org", section=section)


@pytest.mark.parametrize(
    ("options", "says"),
    [
        ('["--key-type rsa2048"]', ['Write "--key-type=rsa2048"']),
        ('["dns.disable-cp"]', ["as a command"]),
        ('["--key-type=rsa2048", "renew"]', ["as a command"]),
        ('["--key-type", "rsa2048", "--dns.disable-cp"]', []),
    ],
)
def test_options_that_lego_would_refuse_are_named(options, says):
    warnings = list_inventory_warnings(
        f'{HOME}[sites."a.example.org"]\nto = "192.0.2.9:80"\n{SECTION}options = {options}\n', "home.toml"
    )
    assert len(warnings) == len(says)
    assert all(words in str(warning) for words, warning in zip(says, warnings, strict=True))


def test_up_asks_for_the_token_and_gives_it_to_the_service_alone(tmp_path):
    path, secrets, inventory = tmp_path / "home.toml", tmp_path / "home.secrets", inventory_with("photos.example.org")
    secrets.mkdir(0o700)
    with pytest.raises(PiclusterError, match=r"needs your token for desec in .*example\.org\.env"):
        prepare_certificates(path, inventory, print)
    file = secrets / "example.org.env"
    file.touch(0o600)
    file.write_text("the bare secret\n")
    with pytest.raises(PiclusterError, match="is not NAME=value") as error:
        prepare_certificates(path, inventory, print)
    assert "bare secret" not in str(error.value)
    file.write_text("DESEC_TOKEN=1234\n")
    prepare_certificates(path, inventory, print)
    assert set(read_service_files(inventory, path, Secrets(secrets)).secrets) == {"example.org.env", "sites/peers.key"}
    assert [service.name for service in inventory.services if service.secrets] == [SERVICE]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_credentials_as_editors_and_shells_write_them(encoding):
    text = "A_TOKEN=a=b#c\r\n# a comment\r\n\r\nexport B_KEY = \"d e\"\r\nC_KEY='f'"
    assert read_credentials(text.encode(encoding), "") == {"A_TOKEN": "a=b#c", "B_KEY": "d e", "C_KEY": "f"}


def test_up_waits_until_all_nodes_have_a_certificate_or_the_reason_is_known():
    def troubles(*snapshots):
        coming = itertools.chain(snapshots, itertools.repeat(snapshots[-1]))
        clock = itertools.count(step=10)
        return wait_for_public_certificates(inventory_with("a.example.org"), coming.__next__, print, print, clock.__next__)

    waiting, failed = "waiting for a certificate for example.org", "no certificate for example.org: wrong token"
    assert troubles(noting(waiting, waiting), noting("", waiting), noting("", "")) == []
    [trouble] = troubles(noting(waiting, waiting), noting(failed, failed))
    assert trouble.startswith(failed)
    [trouble] = troubles(noting("", waiting))
    assert trouble.startswith(waiting)


@pytest.mark.parametrize("days", [6, 45, 90])
def test_doctor_warns_at_a_quarter_of_the_lifetime(days):
    served = Certificate(("*.example.org",), 0, days * DAY_S, "E7", Origin.PUBLIC)

    def verdict(share, shown=served):
        store = CertificateSnapshot(share * days * DAY_S, "", {}, {}, (), {"photos.example.org": shown})
        [finding] = check_certificates(Evidence([], gathered=(store,)))
        return finding.verdict

    assert [verdict(share) for share in (0.7, 0.8, 1.1)] == [Rating.GOOD, Rating.WARNING, Rating.BAD]
    assert verdict(0.1, "") is verdict(0.1, replace(served, names=("other.org",))) is Rating.BAD
    assert verdict(0.1, "the reverse proxy does not answer") is Rating.UNKNOWN


def test_doctor_tells_a_failed_renewal_once():
    note = "example.org was not renewed: wrong token"
    [finding] = check_certificates(Evidence([ExaminedNode("pi1", Facts(), snapshot=noting(note, note, ""))]))
    assert (finding.verdict, finding.seen) == (Rating.WARNING, note)
