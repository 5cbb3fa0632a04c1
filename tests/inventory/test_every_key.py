"""A key is declared once, in its feature's list. None that is declared may be accepted and then ignored."""

import pytest

from picluster.errors import InventoryError
from picluster.inventory import load
from picluster.inventory.keys import collect_inventory_keys

SECTIONS = {
    "cluster": ("cluster", 'name = "home"'),
    "network": ("network", ""),
    "quorum": ("quorum", ""),
    "failover": ("failover", ""),
    "access": ("access", ""),
    "http": ("http", ""),
    "system": ("system", 'wifi_country = "DE"'),
    "system.wifi": ("system.wifi", 'ssid = "home"'),
    "nodes.*": ("nodes.pi1", ""),
    "nodes.*.power": ("nodes.pi2.power", 'kind = "shelly"\nhost = "plug.lan"'),
    "nodes.*.lights": ("nodes.pi3.lights", 'board = "traffic-light"'),
    "addresses.*": ("addresses.web", 'address = "192.168.1.50"'),
    "volumes.*": ("volumes.pages", 'nodes = ["pi1", "pi2"]\nkeep = "10 s"'),
    "services.*": ("services.wiki", 'image = "wiki:1"\naddress = "web"\nports = ["8080:80"]\nvolumes = ["pages:/data"]'),
    "services.*.check": ("services.unit.check", "tcp = 22"),
    "apps.*": ("apps.notes", 'compose = "compose.yml"\naddress = "192.168.1.60"'),
    "apps.*.timers.*": ("apps.notes.timers.cron", 'schedule = "@daily"\ncommand = ["tidy"]'),
    "sites": ("sites", 'address = "web"'),
    "sites.*": ('sites."wiki.example.org"', 'service = "wiki"'),
    "certificates.*": ('certificates."example.org"', 'provider = "desec"'),
    "old_addresses.*": ('old_addresses."192.168.1.11"', ""),
    "backup": ("backup", 'to = "pi3"'),
    "nightly": ("nightly", ""),
}
"""By its name in the list of keys, a valid section."""
OTHERS = '[services.unit]\nunit = "unit.service"\nrun = "everywhere"\n'
KEYS = [(section, key) for section, keys in collect_inventory_keys().items() for key in keys if section]


def loaded(tmp_path, section="", key=""):
    """That key has a date, which no key takes."""
    text = OTHERS
    for name, (heading, body) in SECTIONS.items():
        lines = [line for line in body.splitlines() if name != section or not line.startswith(f"{key} =")]
        if f"{section}.{key}" != name.removesuffix(".*"):
            text += "\n".join([f"[{heading}]", *lines, f"{key} = 1979-05-27" if name == section else "", ""])
    (tmp_path / "compose.yml").write_text("services: {web: {image: 'web:1', ports: ['81:80'], volumes: ['./data:/data']}}")
    return load(text, str(tmp_path / "home.toml"))


def test_the_sections_are_valid(tmp_path):
    assert len(loaded(tmp_path).services) > 3


@pytest.mark.slow
@pytest.mark.parametrize(("section", "key"), KEYS)
def test_a_value_of_the_wrong_type_is_a_mistake_of_its_key(tmp_path, section, key):
    with pytest.raises(InventoryError) as raised:
        loaded(tmp_path, section, key)
    named = [(mistake.key, mistake.wrong) for mistake in raised.value.mistakes]
    assert any(path.endswith(f".{key}") or f" {key}" in problem for path, problem in named), named
