"""The real script and kernel take the rules of a node that runs a hundred apps."""

import pytest

from picluster.inventory.files import read_inventory
from tests.services.firewall.test_script import OLD, VPN, Node

pytestmark = [pytest.mark.needs("root", "nft", "iptables", "ip"), pytest.mark.slow]

APPS = range(100)


def write_inventory(folder):
    """Each app has its own address, a private port, a port at an old address and a guarded site, and shares a network."""
    text = '[cluster]\nname = "home"\n[network]\nsubnet = "192.168.1.0/24"\n[addresses.web]\naddress = "192.168.1.60"\n'
    text += f'[nodes.pi1]\naddress = "{OLD}"\n[nodes.pi2]\n[nodes.pi3]\n{VPN}[sites]\naddress = "web"\n'
    for n in APPS:
        service = f"image: a, ports: ['{8000 + n}:80', '127.0.0.1:{9000 + n}:81'], networks: [net{n // 10}]"
        networks = f"networks: {{net{n // 10}: {{external: true}}}}"
        (folder / f"app{n}.yml").write_text(f"services: {{app{n}: {{{service}}}}}\n{networks}")
        text += f'[apps.app{n}]\ncompose = "app{n}.yml"\naddress = "192.168.1.{100 + n}"\nold_address = "{OLD}"\n'
        text += f'[sites."app{n}.home"]\nservice = "app{n}"\nport = {9000 + n}\nallow = ["192.168.1.0/24"]\n'
    (folder / "home.toml").write_text(text)
    return read_inventory(folder / "home.toml")


def test_the_rules_of_a_hundred_apps_load_and_are_restored(tmp_path):
    with Node(tmp_path / "node") as node:
        for n in APPS:
            node.scripts.write(f"run/systemd/units/invocation:container-app{n}.service")
            node.scripts.write(f"run/picluster-links/app{n}.on-node", f"{n + 1} ip saddr 10.88.1.{n + 1}")
        node.apply(write_inventory(tmp_path), mark="\n".join(f"1 here app{n} pi1" for n in APPS))
        rules = node.observe()
        assert set(node.list_private_ports()) == {str(9000 + n) for n in APPS}
        for n in APPS:
            assert any(f"{OLD} tcp dport {8000 + n} ip daddr set 192.168.1.{100 + n} " in rule for rule in rules)
            assert any(f"saddr 10.88.1.{n + 1} " in rule for rule in rules)
        node.run("nft flush ruleset")
        node.restore()
        assert node.observe() == rules
