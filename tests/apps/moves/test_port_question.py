"""What `services add --from` writes about the ports of the old address."""

import tomllib
from types import SimpleNamespace

import pytest

from picluster.apps.links.old_machine import OldMachine
from picluster.apps.moves.commands import address_questions
from picluster.apps.moves.commands.survey import FolderSurvey
from picluster.apps.moves.old_firewall import SEPARATOR
from picluster.core.model.containers import Port
from picluster.errors import PiclusterError
from picluster.inventory import load
from tests.apps.routes.homes import PROXY
from tests.services.links.homes import OLD, write_home

ADDRESS = "192.168.1.20"
LIMIT = "-A DOCKER-USER ! -s 173.245.48.0/20 -p tcp -m tcp --dport 80 -j DROP"
CHAINS = ":FORWARD DROP\n:DOCKER-USER -\n:DOCKER -\n-A FORWARD -j DOCKER-USER\n-A FORWARD -j DOCKER"
FIREWALL = f"{SEPARATOR}*filter\n{CHAINS}\n{LIMIT}\nCOMMIT"
EVERYONE, HOME = ["everyone"], ["192.168.1.0/24"]


@pytest.fixture
def add(tmp_path, monkeypatch):
    write_home(
        tmp_path,
        dns=('dns: {image: a, ports: ["53:53/udp"]}', OLD),
        wiki=('wiki: {image: a, ports: ["8080:80", "127.0.0.1:5432:5432"]}', OLD),
    )
    path = tmp_path / "home.toml"
    ports = (Port(53, 53, "udp"), Port(8080, 80), Port(443, 443))
    machine = OldMachine("pi1", ADDRESS, [SimpleNamespace(containers=[SimpleNamespace(ports=ports)])])

    def run(apps, listing, *answers, sites=False):
        def list_rules(_script):
            if listing is None:
                raise PiclusterError("on pi1: exit code 1")
            return listing

        typed = list(answers)
        monkeypatch.setattr(address_questions, "ask_at_terminal", lambda _question, **_: typed.pop(0))
        text = path.read_text()
        added = [SimpleNamespace(name=name) for name in apps]
        proposal = SimpleNamespace(text=text, inventory=load(text, str(path)), apps=added, has_sites=sites)
        host = SimpleNamespace(name="pi1", run_script=list_rules)
        path.write_text(address_questions.list_forwarded_ports(proposal, host, machine, asks=bool(answers)))
        assert not typed
        load(path.read_text(), str(path))
        return tomllib.loads(path.read_text())["old_addresses"][ADDRESS]["ports"]

    return run


def test_without_a_firewall_all_ports_of_the_machine_are_listed_in_silence(add, capsys):
    assert add(["dns", "wiki"], "", sites=True) == {"53/udp": EVERYONE, "8080": EVERYONE, "443": EVERYONE}
    assert capsys.readouterr() == ("", "")


@pytest.mark.parametrize(("answers", "senders"), [((), []), (("",), HOME), (("Everyone",), EVERYONE), (("y", "nobody"), [])])
def test_a_guarded_port_opens_only_by_an_answer(add, capsys, answers, senders):
    assert add(["dns", "wiki"], FIREWALL, *answers) == {"53/udp": EVERYONE, "8080": senders}
    assert [line.strip() for line in capsys.readouterr().err.splitlines() if "-A " in line] == [LIMIT]


def test_a_firewall_that_cannot_be_read_may_guard_any_port(add, capsys):
    assert add(["dns", "wiki"], None) == {"53/udp": [], "8080": []}
    assert "could not be read" in capsys.readouterr().err


def test_ports_that_were_forwarded_without_a_list_stay_so(add):
    assert add(["dns"], None, "home") == {"53/udp": HOME, "8080": EVERYONE}


def test_a_later_migration_changes_no_listed_port(add):
    add(["dns", "wiki"], FIREWALL, "home")
    assert add(["wiki"], "", sites=True) == {"53/udp": EVERYONE, "8080": HOME, "443": EVERYONE}


@pytest.mark.parametrize(
    ("labels", "ports"), [("[traefik.http.routers.wiki.rule=Host(`wiki.home`)]", ["80", "443"]), ("[]", [])]
)
def test_the_ports_of_a_proxy_are_listed_if_sites_replace_its_routes(tmp_path, labels, ports):
    write_home(tmp_path)
    path = tmp_path / "home.toml"
    (tmp_path / "stacks/wiki").mkdir(parents=True)
    services = f"wiki: {{image: a, expose: [80], labels: {labels}}}, {PROXY}"
    (tmp_path / "stacks/wiki/compose.yml").write_text(f"name: wiki\nservices: {{{services}}}")
    proposal = FolderSurvey(path, path.read_text(), {}, tmp_path / "stacks").propose(["wiki"])
    assert [app.name for app in proposal.apps] == ["wiki"]
    proxy = SimpleNamespace(containers=[SimpleNamespace(ports=(Port(80, 80), Port(443, 443)))])
    host = SimpleNamespace(name="pi1", run_script=lambda _script: "")
    text = address_questions.list_forwarded_ports(proposal, host, OldMachine("pi1", ADDRESS, [proxy]), asks=False)
    assert list(tomllib.loads(text).get("old_addresses", {}).get(ADDRESS, {}).get("ports", ())) == ports
