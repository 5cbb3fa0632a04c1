"""What the daemons and the most frequent verbs do not load: each module costs memory on a node, or time at a prompt."""

from __future__ import annotations

import subprocess
import sys

import pytest

from picluster.lab.processes import build_lab_environment

pytestmark = pytest.mark.slow

INVENTORY = """
[cluster]
name = "home"
[nodes.pi1]
[addresses.web]
address = "10.77.0.100"
[services.diary]
unit = "diary.service"
address = "web"
check = { tcp = 8000 }
"""
READ_INVENTORY = f"from picluster.inventory import load; load({INVENTORY!r}, 'home.toml')"


def loaded_by(verb: str, *statements: str) -> set[str]:
    """The modules of a process that has prepared this verb, and then run these statements."""
    start = f"import sys; from picluster.cli.main import parse_line; parse_line({verb!r}, [])"
    program = "\n".join([start, *statements, "print(*(name for name, module in sys.modules.items() if module))"])
    done = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, timeout=60, env=build_lab_environment(), check=False
    )
    assert done.returncode == 0, done.stderr
    return set(done.stdout.split())


def test_the_companion_serves_pages_and_checks_ports_without_the_large_libraries() -> None:
    loaded = loaded_by(
        "companion",
        READ_INVENTORY,
        "import picluster.core.system.network.http_server, picluster.monitoring.system.page_client",
        "import picluster.monitoring.web.routes, picluster.services.system.health_checks",
    )
    assert not loaded & {"asyncio", "email", "http.client", "logging", "ssl", "picluster.core.interfaces"}


def test_the_agent_runs_mdns_without_tls() -> None:
    loaded = loaded_by(
        "agent",
        READ_INVENTORY,
        "from picluster.agent.commands.agent import block_import",
        "with block_import('ssl'): import picluster.discovery.system.mdns",
        "assert 'ssl' not in sys.modules",
    )
    assert "zeroconf" in loaded
    assert not loaded & {"_ssl", "html", "statistics"}


def test_the_executor_loads_neither_datagrams_nor_the_inventory() -> None:
    assert not loaded_by("executor") & {
        "hashlib",
        "picluster.core.interfaces",
        "picluster.failover.wire",
        "picluster.inventory",
    }


def test_the_replicator_loads_no_snapshot_of_the_cluster() -> None:
    assert not loaded_by("replicator", READ_INVENTORY) & {
        "picluster.core.model.snapshot",
        "picluster.core.model.messages",
    }


def test_the_list_of_services_loads_nothing_for_ssh_or_drawing() -> None:
    assert not loaded_by("services") & {"picluster.provision", "rich"}


def test_the_commands_for_nodes_load_no_library_that_nodes_lack() -> None:
    lines = ("services ps", "services stop a", "services restart a", "volumes check a", "backup", "restore a", "standby")
    statements = (f"parse_line({line.split()[0]!r}, {line.split()[1:]!r})" for line in lines)
    assert not loaded_by("status", *statements) & {"rich", "yaml", "paramiko", "cryptography"}


def test_a_command_on_the_nodes_loads_no_steps() -> None:
    loaded = loaded_by("status", "parse_line('run', ['true'])")
    assert "picluster.provision.commands.run" in loaded
    assert [name for name in loaded if name.startswith("picluster.provision.remote.steps")] == []


@pytest.mark.skipif(sys.version_info < (3, 15), reason="lazy imports came with Python 3.15")
def test_an_everyday_verb_loads_only_what_it_uses() -> None:
    program = """
import sys, typing
from picluster.cli.main import main
sys.argv = ["picluster", "logs", "--help"]
main()
assert not {"picluster.agent.clients.cluster", "picluster.provision.plan"} & set(sys.modules)
from picluster.core.model.status import AgentStatus
assert typing.get_type_hints(AgentStatus)["cluster"].__name__ == "ClusterSnapshot"
"""
    subprocess.run([sys.executable, "-c", program], capture_output=True, timeout=60, env=build_lab_environment(), check=True)
