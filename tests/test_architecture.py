"""The rules of docs/project/architecture.md: who imports whom, who touches the world, and how large things get."""

from __future__ import annotations

import ast
import re
import subprocess
import sys
from collections.abc import Iterator
from functools import cache
from graphlib import TopologicalSorter
from importlib.util import find_spec
from itertools import takewhile
from pathlib import Path

import pytest

import picluster
from picluster.features import FEATURES
from picluster.provision.migrations import NEIGHBOUR
from picluster.provision.remote.steps.environment import FOR_CONTROLLERS
from tests.cli.declared import COMMANDS
from tests.support.releases import RELEASES
from tests.support.syntax import read_outline

HOUSE = Path(picluster.__file__).parent
MODULES = sorted(HOUSE.rglob("*.py"))
PAGE = (HOUSE.parent / "docs/project/architecture.md").read_text(encoding="utf-8")
PACKAGES = re.findall(r"^\| `(\w+)/` \|", PAGE.split("## Packages")[1].split("## ")[0], re.MULTILINE)
"""From top to bottom, as the page lists them."""

WORLD = {
    *("asyncio", "ctypes", "fabric", "fcntl", "gpiozero", "ifaddr", "lgpio", "multiprocessing", "os", "paramiko"),
    *("pathlib", "pty", "resource", "rich", "secrets", "select", "selectors", "shutil", "signal", "socket", "subprocess"),
    *("sys", "tempfile", "termios", "threading", "time", "tty", "zeroconf"),
}
"""Modules through which a program touches, or learns of, anything outside itself; and those that are slow to import."""
SSH = {"fabric", "paramiko"}
ROLES = {
    "rules": set(),
    "simulation": set(),
    "system": WORLD - {"rich", "subprocess"} - SSH,
    "portable": WORLD - {"rich"} - SSH,
    "ssh": WORLD - {"rich", "subprocess"},
    "software": {"os", "pathlib", "secrets", "sys", "tempfile"},
    "remote": {"fcntl", "os", "pathlib", "select", "shutil", "signal", "socket", "subprocess", "sys", "tempfile"}
    | {"threading", "time"},
    "commands": {"os", "pathlib", "rich", "sys", "time"},
    "console": {"os", "pathlib", "rich", "sys", "time"},
    "daemon": {"os", "pathlib", "select", "sys", "threading"},
    "companion": {"pathlib", "select", "sys", "threading", "time"},
    "worker": {"pathlib", "time"},
    "evidence": {"pathlib"},
}
"""What a folder or file of this name may touch, in any package."""
OTHERS = {
    "agent": {"os", "pathlib", "secrets", "select", "sys", "threading", "time"},
    "cards/builtin_recipes": {"pathlib"},
    "cards/flashing": {"pathlib", "threading", "time"},
    "cli": {"os", "pathlib", "sys", "time"},
    "controller": {"pathlib", "threading", "time"},
    "dashboard": {"os", "rich", "sys", "time"},
    "failover/wire": {"secrets"},
    "lab": WORLD - {"rich", "zeroconf", "gpiozero", "lgpio", "ifaddr"} - SSH,
    "lab/simulation/report": {"multiprocessing", "os", "time"},
    "power": {"pathlib", "threading", "time"},
    "provision/nodes": {"rich", "threading", "time"},
    "provision/firewall/needs": {"pathlib"},
    "provision/firewall/port_test": {"pathlib"},
    "provision/lock": {"pathlib", "time"},
    "provision/secrets": {"pathlib"},
    "inventory/files": {"pathlib"},
    "inventory/images": {"pathlib"},
    "inventory/salvage": {"pathlib"},
    "apps/moves/commands": ROLES["commands"] | {"shutil", "threading"},
    "core/console/silence": {"sys", "threading", "time"},
    "provision/commands/early_login": ROLES["commands"] | {"threading"},
    "backup/secrets": {"pathlib"},
    "lights/board_glyphs": {"rich"},
    "lights/lamp_glyphs": {"rich"},
    "apps/missing_files": {"pathlib"},
    "apps/moves/folder_routes": {"pathlib"},
    "apps/compose/project": {"os", "pathlib"},
    "services/containers/image_choice": {"pathlib", "threading", "time"},
    "monitoring/history": {"time"},
    "services/mounted_folders/local_folders": {"pathlib"},
    "services/install/service_files": {"pathlib"},
    "services/outgoing/folder_filter": {"os", "pathlib"},
    "volumes/daemon/scheduler": {"threading", "time"},
    "volumes/daemon/entry": {"pathlib", "select", "sys", "threading", "time"},
    "sites/acme/daemon/entry": {"os", "pathlib", "sys", "time"},
}
"""The same by path. Whatever is in neither table is pure."""
CHOOSE_SYSTEM = {
    "system",
    "ssh",
    "software",
    "commands",
    "console",
    "worker",
    "evidence",
    "entry",
    "client",
    "lab",
    "cli",
    "live",
}
"""Folders and files that may import from a folder `system`. All others get what they need as an argument."""

LONGEST_FUNCTION = 70


def place(path: Path) -> str:
    return path.relative_to(HOUSE).as_posix()


@cache
def parts_of(path: Path) -> tuple[str, ...]:
    return path.relative_to(HOUSE).with_suffix("").parts


def imports(path: Path) -> Iterator[str]:
    """The full names of all modules that it imports, wherever in it."""
    for node in read_outline(path).imports:
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            assert node.level == 0, f"{place(path)} imports relatively; name the package"
            assert node.module is not None
            yield node.module


def may_touch(path: Path) -> set[str]:
    """The innermost folder or file that a table names decides."""
    parts = parts_of(path)
    for length in range(len(parts), 0, -1):
        name = parts[length - 1]
        if "/".join(parts[:length]) in OTHERS:
            return OTHERS["/".join(parts[:length])]
        if name in ROLES and (length < len(parts) or name in ("worker", "evidence")):
            return ROLES[name]
    return set()


def test_the_page_lists_every_package() -> None:
    assert sorted(PACKAGES) == sorted(init.parent.name for init in HOUSE.glob("*/__init__.py"))
    assert len(PACKAGES) <= 23


@pytest.mark.parametrize("package", sorted({parts_of(path)[0] for path in MODULES}))
def test_every_module_keeps_the_rules(package: str) -> None:
    broken = []
    for path in (path for path in MODULES if parts_of(path)[0] == package):
        for check in (check_imports, check_docstring_and_lengths):
            try:
                check(path)
            except AssertionError as error:
                broken.append(f"{place(path)}: {error}")
    assert not broken, "\n".join(broken)


def test_only_the_parser_knows_argparse_and_builds_options() -> None:
    """So nothing else can take or subclass a Namespace, and nothing treats typed options like one."""
    texts = {place(path): path.read_text(encoding="utf-8") for path in MODULES}
    assert [name for name, text in texts.items() if re.search(r"(import|from) argparse", text)] == ["core/console/parser.py"]
    classes = {base.__name__ for command in COMMANDS.values() for base in command.options.__mro__[:-1]}
    imitation = re.compile(rf"(?<!class )\b({'|'.join(classes)})\(|\b(vars|[gs]etattr|hasattr)\((self\._?)?options\b")
    assert [(name, match[0]) for name, text in texts.items() if (match := imitation.search(text))] == []


def test_no_verb_starts_another() -> None:
    """A command needs its options, which only the parser builds. That leaves a new process, and a borrowed `run`."""
    functions = [getattr(command.run, "func", command.run) for command in COMMANDS.values()]
    entries = {(function.__module__, name) for function in functions for name in (function.__name__, "COMMAND")}
    for path in MODULES:
        text = path.read_text(encoding="utf-8")
        imported = [node for node in read_outline(path).imports if isinstance(node, ast.ImportFrom)]
        assert not entries & {(node.module, alias.name) for node in imported for alias in node.names}, place(path)
        if '"picluster.cli.main"' in text:
            is_front_end = parts_of(path)[0] == "cli"
            restarts_itself = "*sys.argv[1:]" in text
            starts_a_virtual_node = parts_of(path)[0] == "lab" and '"picluster.cli.main", "agent"' in text
            assert is_front_end or restarts_itself or starts_a_virtual_node, f"{place(path)} starts a verb"


def test_only_the_transport_and_the_owners_commands_use_a_shell() -> None:
    """All else sends a typed request. A shell is known by its name, by `root=`, or by a method that only shells have."""
    users = set()
    for path in (path for path in MODULES if parts_of(path)[:2] != ("provision", "ssh")):
        text = path.read_text(encoding="utf-8")
        if re.search(r"(?<!def )run_everywhere\(", text):
            users.add(place(path))
        may_use_shell = re.search(r"\.(run|feed|exchange|talk)\b", text) and re.search("[Ss]hell|pool", text)
        for node in ast.walk(ast.parse(text)) if may_use_shell else ():
            match node:
                case ast.Call(ast.Attribute(receiver, "run" | "feed" | "exchange" | "talk" as method), _, keywords):
                    if method == "talk" or "shell" in ast.unparse(receiver) or any(word.arg == "root" for word in keywords):
                        users.add(place(path))
    assert users == {"provision/nodes/calls.py", "provision/nodes/run_command.py", "provision/commands/run.py"}


def test_one_module_enters_containers() -> None:
    """A process that enters in another way stays outside the app's control group, and writes all through a pause."""
    entering = re.compile(
        r"""["'](podman|crun)["'],\s*["'](exec|cp)["']|(PODMAN|CRUN), "(exec|cp)"|(?<!`)\b(podman|crun) (exec|cp) """
        r"|os\.chroot|nsenter|/proc/\S+/root\b"
    )
    scripts = [path for path in HOUSE.glob("*/systemd/*") if not path.suffix]
    files = [path for path in (*MODULES, *scripts) if parts_of(path)[0] != "lab"]
    assert {place(path) for path in files if entering.search(path.read_text(encoding="utf-8"))} == {
        "services/system/container_entry.py",
        "runtime/system/checks.py",  # its checks are started by the container's own unit
        "runtime/system/hook.py",  # it creates the working directory before the container exists
        "runtime/systemd/picluster-check-loop",  # the same
        "runtime/system/mounts/database_logs.py",  # it confines SQLite to a folder, within the container's unit
        "services/builds/system/mount_targets.py",  # it tidies a build's step, which belongs to no app
        "apps/moves/proof/observation_script.py",  # it only reads, also on machines without picluster
    }


def list_modules_with(pattern: str) -> set[str]:
    return {place(path) for path in MODULES if re.search(pattern, path.read_text(encoding="utf-8"))}


def test_one_module_replaces_files() -> None:
    """Use `core/portable/atomic.py`. `Path.replace` is known by its single argument."""

    def renames(node: ast.AST) -> bool:
        match node:
            case ast.Call(ast.Attribute(ast.Name("os"), "replace")) | ast.Call(ast.Attribute(_, "replace"), [_], []):
                return True
        return False

    texts = {name: (HOUSE / name).read_text(encoding="utf-8") for name in list_modules_with(r"\.replace\(")}
    assert {name for name, text in texts.items() if any(map(renames, ast.walk(ast.parse(text))))} <= {
        "core/portable/atomic.py",
        "core/portable/descriptors.py",  # its rename for Windows
        "provision/software/standalone_loader.py",  # it runs before any module can be imported
        "services/files/system/unpacking.py",  # a file or a link, with the owner that it has in a container
        "services/system/image_archives.py",  # the name is known only after the content
        "volumes/system/record_file.py",  # it writes into reserved space, also on a full card
        # These move what exists already, or what other programs have made:
        "agent/system/history_file.py",
        "cards/system/image_cache.py",
        "cards/system/image_file.py",
        "jobs/system/connection.py",
        "services/card/remote/repair.py",
        "provision/remote/steps/environment.py",
        "services/updates/system/files.py",
        "volumes/system/drbd.py",
    }


def test_one_module_parses_mountinfo() -> None:
    """Whoever names the file passes its text to `core/mount_table.py`."""
    readers = list_modules_with(r"""/mountinfo["']|OWN_MOUNTS""")
    assert readers - list_modules_with(r"parse_mounts?\(|MountTable\(") <= {
        "apps/moves/proof/observation_script.py",  # a shell script for machines without picluster
    }
    assert list_modules_with(re.escape("([0-7]{3})")) == {"core/mount_table.py"}


def test_programs_are_started_in_one_way() -> None:
    """Use `run` of `core/portable/processes.py`, or `capture` if the exit code is an answer."""
    assert {name for name in list_modules_with(r"(import|from) subprocess") if not name.startswith("lab/")} <= {
        "core/portable/processes.py",
        "core/portable/children.py",
        # These are sent to nodes whose Python may be too old for that module:
        "provision/remote/commands.py",
        "volumes/remote/copies.py",
        "services/logs/remote/reader.py",
    }


def test_one_module_imports_from_memory() -> None:
    assert list_modules_with(r"def (find_spec|exec_module)\(") == {"provision/software/standalone_loader.py"}


def test_only_migrations_and_the_upgrade_know_old_releases() -> None:
    """A release before the neighbour shares no cluster with this one, so only what it has stored still counts."""
    *oldest, former = (re.escape(release) for release in takewhile(NEIGHBOUR.__ne__, RELEASES))

    def list_naming(*releases: str) -> set[str]:
        names = list_modules_with(rf"(?<![\d.])({'|'.join(releases)})(?!\.?\d)")
        return {name for name in names if not name.endswith("/migrations.py")}

    assert list_naming(*oldest) <= {"controller/plan/local_layers.py", "controller/plan/upgrade_in_one_go.py"}
    assert list_naming(former) <= {
        "cli/command_line.py",  # its options
        # Its inventories and units, which have the values of containers
        "agent/install/agent.py",
        "controller/edits/outdated_copies.py",
        "services/install/node_services.py",
        "services/updates/system/files.py",
        # The folders of images on one node
        "controller/edits/image_folders.py",
        "controller/plan/upgrade.py",
        "services/containers/container_mounts.py",
        # Its layers and copies
        "runtime/layer_places.py",
        "runtime/system/layers/notices.py",
        "runtime/system/layers/placement.py",
        "runtime/system/layers/selection.py",
        "services/layers/places.py",
        "volumes/rules/lineage.py",
    }


def test_no_modules_import_each_other_in_a_circle() -> None:
    """Imports inside functions count too."""
    modules = {".".join(("picluster", *parts_of(path))).removesuffix(".__init__"): path for path in MODULES}
    needs = {}
    for name, path in modules.items():
        nodes = read_outline(path).imports
        members = [(node.module, one.name) for node in nodes if isinstance(node, ast.ImportFrom) for one in node.names]
        sources = {f"{module}.{member}" if f"{module}.{member}" in modules else module for module, member in members}
        needs[name] = (sources & modules.keys()) - {name}
    TopologicalSorter(needs).prepare()


def test_the_tests_import_no_benchmark() -> None:
    """Benchmarks build on the support code of the tests, and have their own tests in benchmarks/tests/."""
    importing = re.compile(r"^ *(from|import) benchmarks\b", re.MULTILINE)
    files = (HOUSE.parent / "tests").rglob("*.py")
    assert [file for file in files if importing.search(file.read_text(encoding="utf-8"))] == []


def check_docstring_and_lengths(path: Path) -> None:
    outline = read_outline(path)
    assert not path.stat().st_size or outline.has_docstring or path.name == "__init__.py", "it has no docstring"
    for name, length in outline.function_lengths:
        assert length < LONGEST_FUNCTION, name


def check_imports(path: Path) -> None:
    """They point down, and touch only what the module's role allows."""
    parts, imported = parts_of(path), set(imports(path))
    below = PACKAGES[PACKAGES.index(parts[0]) :] if len(parts) > 1 else []
    ours = [name.split(".")[1:] for name in imported if name.startswith("picluster.")]
    assert [name for name in ours if name[0] in PACKAGES and name[0] not in below] == []
    assert {name.split(".")[0] for name in imported} & WORLD <= may_touch(path)
    assert may_touch(path) or ["core", "portable"] not in [name[:2] for name in ours]
    if not CHOOSE_SYSTEM & set(parts):
        assert [name for name in ours if HOUSE.joinpath(name[0], "system").is_dir() and name[1:2] == ["system"]] == []


def test_only_packages_list_their_names() -> None:
    """Those lists are public. In a module, the underscore already says what is private."""
    listing = [path for path in MODULES if re.search(r"^__all__\b", path.read_text(encoding="utf-8"), re.MULTILINE)]
    assert [place(path) for path in listing if path.name != "__init__.py"] == []


@cache
def loaded_by(*modules: str) -> set[str]:
    """All modules that the command line loads with these."""
    program = f"import picluster.cli.main, {', '.join(modules)}, sys; print(*sys.modules)"
    run = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True, timeout=60)
    return set(run.stdout.split())


def test_the_agent_starts_light() -> None:
    """What it loads before its first word: no dashboard, no lab, nothing that a Pi Zero would need seconds for."""
    loaded = loaded_by("picluster.agent.commands.agent")
    assert "picluster.agent.daemon" in loaded
    heavy = {
        "asyncio",
        "email",
        "fabric",
        "http",
        "hypothesis",
        "logging.config",
        "multiprocessing",
        "paramiko",
        "rich",
        "ssl",
        "unittest",
        "zeroconf",
    }
    assert not heavy & loaded
    ours = {name.split(".")[1] for name in loaded if name.startswith("picluster.")}
    assert ours <= {"agent", "cli", "core", "discovery", "errors", "failover", "features", "inventory"}


@pytest.mark.parametrize("verb", ["agent", "companion", "executor", "replicator"])
def test_a_daemon_loads_only_what_is_compiled_on_a_node(verb: str) -> None:
    [module] = HOUSE.glob(f"*/commands/{verb}.py")
    loaded = loaded_by(f"picluster.{module.parts[-3]}.commands.{verb}")
    assert not [name for name in loaded if re.match(FOR_CONTROLLERS, f"/{name.replace('.', '/')}.py")]


def test_the_companion_loads_no_rules_of_failover() -> None:
    assert "picluster.failover.member" not in loaded_by("picluster.agent.commands.companion")


def test_a_cluster_is_begun_without_the_libraries_for_ssh() -> None:
    """Keys are made for it, and nobody logs in anywhere."""
    assert not {"fabric", "paramiko"} & loaded_by("picluster.controller.commands.new", "picluster.provision.ssh.keys")


def test_a_job_begins_without_the_libraries_for_ssh() -> None:
    """OpenSSH connects, and its first piece is to run soon after Enter."""
    assert not {"fabric", "paramiko", "rich"} & loaded_by("picluster.jobs.commands.spread")


@pytest.mark.parametrize("part", ["inventory", "worker", "checks"])
def test_what_features_do_on_a_pi_needs_no_library_of_the_controller(part) -> None:
    modules = [f"{feature}.{part}" for feature in FEATURES if find_spec(f"{feature}.{part}")]
    loaded = loaded_by("picluster.monitoring.commands.doctor_on_node", *modules)
    assert not {"bcrypt", "cryptography", "fabric", "packaging", "paramiko", "rich", "segno", "yaml"} & loaded


def test_a_module_that_is_a_program_defines_everything_before_it_runs() -> None:
    """Tests import such a module, and so never miss a name that stands below its start."""
    programs = {path: text for path in MODULES if "\nif __name__ ==" in (text := path.read_text(encoding="utf-8"))}
    assert programs
    assert not [path for path, text in programs.items() if not isinstance(ast.parse(text).body[-1], ast.If)]
