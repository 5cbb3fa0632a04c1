"""Inventories with every section, and recipes, get odd values by seeded chance: each is read or explained. The real HAProxy
accepts all sites that the inventory accepts."""

import json
import re
import subprocess
from contextlib import suppress
from pathlib import Path
from random import Random

import pytest

from picluster.apps.recipes.recipe import parse_service_recipe
from picluster.errors import PiclusterError
from picluster.inventory import load
from picluster.inventory.loader import list_inventory_warnings
from picluster.sites.haproxy import CONFIGURATION, OVERVIEW
from tests.needs import program

RECIPES = sorted((Path(__file__).parents[2] / "inventory/services").glob("*.toml"))
CLUSTER = """
[cluster]
name = "home"
[network]
subnet = "192.0.2.0/24"
[nodes.pi1]
address = "192.0.2.1"
[nodes.pi2]
[nodes.pi3]
[addresses.web]
address = "192.0.2.50"
[sites]
address = "web"
"""
SERVICES = """
[addresses.notes]
address = "192.0.2.51"
[volumes.notes]
nodes = ["pi1", "pi2"]
keep = "10 s"
size_mb = 500
path = "/srv/notes"
[services.notes]
image = "notes:1"
address = "notes"
ports = ["8080:80"]
volumes = ["notes:/data"]
options = ["--memory=512m"]
environment = { A = "b" }
files = { "/etc/notes" = "notes" }
secrets = { "/run/key" = "key" }
ready = ["true"]
after = ["index"]
check = { http = "http://localhost:8080/" }
[services.index]
unit = "index.service"
address = "notes"
packages = ["index"]
devices = ["/dev/ttyUSB0"]
start_s = 20
check = { tcp = 81 }
[sites."notes.example.org"]
service = "notes"
port = 8080
[sites."nas.home"]
to = "192.0.2.9:5000"
listen = 5000
[certificates."example.org"]
provider = "desec"
email = "me@example.org"
server = "https://acme.example.org/directory"
resolvers = ["192.0.2.53:53"]
[backup]
to = "pi3"
at = "03:00"
"""
TEXTS = (
    *(
        "",
        " ",
        "\n",
        "\0",
        "é",
        "²",
        "٣",
        "-",
        ".",
        "/",
        "//",
        ":",
        "::",
        "[",
        "]",
        "%",
        "{",
        "}",
        "{a}",
        "@",
        "=",
        "a" * 300,
    ),
    *("9" * 5_000, "0", "-1", "65536", "nan s", "inf s", "1e999 s", "99:99", "[fd00::1", "fe80::1%0", "0.0.0.0/0", "a..b"),
    *("rest:http://me@[fd00::1/home", "sftp://[", "http://[", "http://a:b/", "http://a:99999/", "http://℀/", "--memory=²"),
)
ROUNDS = 150
OTHERS = ("true", "0", "-1", "8000", "1e400", "nan", "0xffffffffffff", "2026-01-01", "[]", "{}", "[[]]", "[1]", "{ a = 1 }")
VALUE = re.compile(r'(?<== )(?:"[^"\n]*"|\d+|\[[^]\n]*\]|\{[^}\n]*\})|(?<=[\[.])"[^"\n]*"')


def mutated(text, random):
    """One value or name is replaced, or gets a piece in its middle."""
    start = random.choice([found.start() for found in re.finditer(f"(?={VALUE.pattern})", text)])
    old, piece = VALUE.match(text, start)[0], json.dumps(random.choice(TEXTS), ensure_ascii=False)
    middle = random.randrange(1, max(2, len(old)))
    new = random.choice((piece, f"[{piece}]", random.choice(OTHERS), old[:middle] + piece[1:-1] + old[middle:]))
    return text[:start] + new + text[start + len(old) :]


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4))
def test_no_inventory_ends_in_a_traceback(seed):
    random, refused = Random(seed), 0
    load(CLUSTER + SERVICES, "home.toml")
    for _ in range(ROUNDS):
        text = mutated(CLUSTER + SERVICES, random)
        try:
            load(text, "home.toml")
            list_inventory_warnings(text, "home.toml")
        except PiclusterError:
            refused += 1
    assert 0 < refused < ROUNDS


@pytest.mark.slow
@pytest.mark.parametrize("wrong", ['"x:y"', "[]", "1979-05-27"])
def test_no_single_wrong_value_ends_in_a_traceback(wrong):
    """Without sites, the services get names in .local of their own."""
    text = CLUSTER.partition("[sites]")[0] + SERVICES.partition("[sites.")[0]
    load(text, "home.toml")
    refused = 0
    for found in re.finditer(f"(?=({VALUE.pattern}))", text):
        try:
            load(text[: found.start(1)] + wrong + text[found.end(1) :], "home.toml")
        except PiclusterError:
            refused += 1
    assert refused > 10


@pytest.mark.slow
@pytest.mark.parametrize("file", RECIPES, ids=lambda file: file.stem)
def test_no_recipe_ends_in_a_traceback(file):
    random, text = Random(file.stem), file.read_text(encoding="utf-8")
    text += "" if "\n[questions" in text else '[questions]\nport = { words = "Port", kind = "word", proposal = "80" }\n'
    head, questions, rest = re.split(r"(?ms)^(\[questions.*?)(?=^\[(?!questions)|\Z)", text, maxsplit=1)
    for _ in range(100):
        with suppress(PiclusterError):
            recipe = parse_service_recipe(head + mutated(questions, random) + rest, file.name)
            answers = {"cluster": "home", **{question.name: question.proposal for question in recipe.questions}}
            assert all(
                isinstance(one.find_answer_problem(one.proposal), str) and one.is_applicable(answers) in (True, False)
                for one in recipe.questions
            )


def test_a_proposal_without_quotes_is_explained():
    text = 'title = ""\nthen = ""\ninventory = ""\n[questions]\nport = { words = "Port", kind = "word", proposal = 8000 }'
    with pytest.raises(PiclusterError, match="proposal of the question port is not a string"):
        parse_service_recipe(text, "notes.toml")


@pytest.mark.parametrize(
    ("old", "new"), [('to = "pi3"', 'to = "rest:http://me@[fd00::1/home"'), ('nodes = ["pi1", "pi2"]', "nodes = 1")]
)
def test_values_that_ended_in_a_traceback(old, new):
    assert old in SERVICES
    with pytest.raises(PiclusterError, match=new.split()[0]):
        load(CLUSTER + SERVICES.replace(old, new), "home.toml")


NAMES = ("door", "nodes", "port-81", "if", "default", "a.home", f"{'a' * 63}.home")
TARGETS = ("192.0.2.9:80", "[2001:db8::1]:1", "0.0.0.0:80", "[::]:80", "[fe80::1%eth0]:80", "[fe80::1%a b]:80")
SETTINGS = ("", "listen = 81", "listen = 82\nsticky = true", "https = true\nsticky = true\nvisitor_address = true")


@pytest.mark.slow
@pytest.mark.needs("haproxy")
def test_haproxy_accepts_the_sites_that_the_inventory_accepts(tmp_path):
    sites = [(name, TARGETS[0], more) for name in NAMES for more in SETTINGS] + [("a.home", to, "") for to in TARGETS]
    accepted, file = 0, tmp_path / "haproxy.cfg"
    (tmp_path / "certificates").mkdir()
    for name, to, more in sites:
        with suppress(PiclusterError):
            made = dict(load(f'{CLUSTER}[sites."{name}"]\nto = "{to}"\n{more}', "home.toml").services[-1].made_files)
            (tmp_path / "page").write_text(made[OVERVIEW], encoding="utf-8")
            text = re.sub(r"(?<=[ -]file )/\S+", f'"{tmp_path}/page"', made[CONFIGURATION].replace("server-state-file", "#"))
            file.write_text(re.sub(r" crt \S+", f' crt "{tmp_path}/certificates/"', text), encoding="utf-8")
            done = subprocess.run([program("haproxy"), "-c", "-f", file], capture_output=True, text=True, check=False)
            assert done.returncode == 0, (name, to, more, done.stderr)
            accepted += 1
    assert accepted > len(NAMES)


@pytest.mark.parametrize("port", [22, 7654, 7655, 7656])
def test_a_site_cannot_listen_where_the_pis_do(port):
    with pytest.raises(PiclusterError, match=f"uses port {port} on the Pis"):
        load(CLUSTER + SERVICES.replace("listen = 5000", f"listen = {port}"), "home.toml")
