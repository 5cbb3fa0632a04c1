"""Whatever a compose file says, it becomes an inventory that can be read, or is refused with its mistakes."""

import random
from contextlib import suppress

import pytest
import yaml

from picluster.apps.compose.service import UNSUPPORTED_KEYS
from picluster.errors import InventoryError
from picluster.inventory import load
from picluster.inventory.files import read_for_nodes
from tests.apps.compose.folder import converted, inventory_of
from tests.apps.compose.generated_apps import VALUES
from tests.apps.compose.test_apps import Desk

SEED = 20_261_220
FILES = 150
KEYS = (
    *(
        "command",
        "entrypoint",
        "ports",
        "volumes",
        "environment",
        "env_file",
        "devices",
        "healthcheck",
        "depends_on",
        "deploy",
    ),
    *(
        "network_mode",
        "networks",
        "configs",
        "secrets",
        "extra_hosts",
        "security_opt",
        "ulimits",
        "shm_size",
        "restart",
        "links",
    ),
    *(
        "stop_grace_period",
        "mem_limit",
        "platform",
        "profiles",
        "unheard-of",
        "volumes_from",
        "cpus",
        "mem_reservation",
        *VALUES,
        *UNSUPPORTED_KEYS,
        *("logging", "log_driver", "log_opt"),
        *("expose", "pull_policy", "pull_refresh_after", "attach", "develop", "links", "profiles", "device_cgroup_rules"),
    ),
)
WORDS = (
    *(
        "80",
        "8080:80",
        "53/udp",
        "1-3:1-3",
        "127.0.0.1:1:1",
        "./a:/b:ro",
        "data:/data",
        "/x:/y:z",
        "/etc/timezone:/a",
        "A=b",
    ),
    *(
        "KEY=sesame",
        "a b",
        "",
        "$",
        "$$",
        "${A:-b}",
        "${GONE}",
        "{",
        "'",
        '"',
        "é😀\x7f",
        "two\nlines",
        "..",
        "~",
        "host",
        "true",
    ),
    *(
        "1m",
        "64m",
        "service:b",
        "/dev/a:/dev/b",
        "no",
        "-",
        "\u2028",
        "=",
        ":",
        "::",
        "a:",
        ":a",
        "10.88.0.1",
        "[::1]:1:1",
        "\\",
    ),
)
CONFLICTS = {"both need port", "waits for itself"}
NAMES = (
    "test",
    "source",
    "target",
    "type",
    "resources",
    "limits",
    "memory",
    "soft",
    "A",
    "TOKEN",
    "b",
    "aliases",
    "",
    "a.b",
)


def value(chance, depth=0):
    kind = chance.random()
    if depth > 2 or kind < (0.85 if depth else 0.5):
        return chance.choice((*WORDS, None, 7, 1.5, True))
    if kind < 0.9:
        return [value(chance, depth + 1) for _ in range(chance.randrange(4))]
    return {chance.choice((*NAMES, *KEYS)): value(chance, depth + 1) for _ in range(chance.randrange(4))}


def compose_file(chance):
    services = {
        name: {"image": "a:1", **{chance.choice(KEYS): value(chance) for _ in range(chance.randrange(1, 5))}}
        for name in chance.sample(("a", "b", "C_3", "é"), chance.randrange(1, 4))
    }
    top = (
        {chance.choice(("volumes", "networks", "configs", "secrets", "x-a", "name")): value(chance)}
        if chance.random() < 0.3
        else {}
    )
    return yaml.safe_dump({"services": services, "volumes": {"data": None}, **top}, allow_unicode=True)


@pytest.mark.slow
def test_any_file_becomes_an_inventory_or_is_refused():
    read = 0
    for number in range(FILES):
        text = compose_file(random.Random(SEED + number))
        with suppress(InventoryError):
            imported = converted(text, {".env": "A=a\n"})
            read += 1
            assert problems(imported) <= CONFLICTS, text
    assert read > FILES / 10


@pytest.mark.slow
def test_nodes_read_any_app_that_the_controller_accepts(tmp_path):
    desk = Desk(tmp_path)
    accepted = 0
    for number in range(FILES):
        text = compose_file(random.Random(SEED + number))
        try:
            inventory, for_nodes = read_for_nodes(desk.write({"news/compose.yml": text}).path)
        except InventoryError:
            continue
        accepted += 1
        assert load(for_nodes.decode(), "node.toml").services == inventory.services, text
    assert accepted > FILES / 10


def problems(imported):
    """What an inventory would refuse: only what the file itself has wrong."""
    try:
        inventory_of(imported)
    except InventoryError as error:
        return {next((one for one in CONFLICTS if one in mistake.wrong), mistake.wrong) for mistake in error.mistakes}
    return set()


def many(pattern, number):
    return ", ".join(pattern.format(at) for at in range(number))


@pytest.mark.parametrize(
    ("text", "says"),
    [
        (f"services: {{{many('s{}: {{image: a}}', 101)}}}", "more than 100 services"),
        (f"services: {{a: {{image: a, volumes: [{many('./{0}:/{0}', 201)}]}}}}", "more than 200 volumes"),
        (f"x-a: &a {{image: a, dns: [{many('{}', 200)}]}}\nservices: {{{many('s{}: *a', 99)}}}", "more than 10,000 values"),
        (f"x-a: &a {'a' * 30_000}\nservices: {{a: {{image: a, command: [{many('*a', 99)}]}}}}", "2,000,000 characters"),
    ],
    ids=["services", "volumes", "values", "characters"],
)
def test_a_file_that_grows_without_bound_is_refused(text, says):
    with pytest.raises(InventoryError, match=says):
        converted(text)


def test_a_file_at_the_documented_limits_is_accepted():
    assert len(converted(f"services: {{{many('s{}: {{image: a}}', 100)}}}").services) == 100
    assert len(converted(f"services: {{a: {{image: a, volumes: [{many('./{0}:/{0}', 200)}]}}}}").volumes) == 200
