"""Copies of a node's scripts that keep all of their files in a folder, and can be given stand-ins for programs."""

import hashlib
import json
import re
import shlex
import subprocess
from types import SimpleNamespace

from picluster.controller.plan.packet_rules import derive_packet_rules
from picluster.core.unit_steps import RUNTIME, SCRIPT, SCRIPT_NAME
from picluster.provision.facts import Facts
from picluster.provision.node_context import NodeContext
from picluster.provision.software.standalone import build_standalone_program
from picluster.provision.software.unit_files import read_runtime_programs, read_unit_files
from picluster.runtime.layer_places import SET_ASIDE
from picluster.runtime.places import LOGS, PINS
from picluster.runtime.rules.rule_file import RULES
from picluster.services.firewall.install import PROGRAM
from tests.support.standalone import install_program


class StepScript:
    def __init__(self, root):
        """`root` stands for the node's root folder. Its path needs no quotes."""
        self.root = root
        self.path = root / SCRIPT_NAME
        self.runtime = root / RUNTIME.rpartition("/")[2]
        for folder in ("run/picluster-volumes", "opt/picluster/bin"):
            (root / folder).mkdir(parents=True, exist_ok=True)
        install_program(root, "picluster-firewall", build_standalone_program(PROGRAM))
        install_program(root, "picluster-links", read_unit_files()["picluster-links"])
        for path, text in read_runtime_programs().items():
            install_program(root, path.rpartition("/")[2], text)

    def write_rules(self, inventory, node, files=None):
        """Write the node's packet rules as `up` does, and return the command that loads them."""
        material = SimpleNamespace(service_files=files or {})
        self.write(RULES[1:], derive_packet_rules(NodeContext(inventory, inventory.node(node), material, Facts(), 0.0)))
        return [str(self.root / "picluster-firewall"), "load"]

    def run(self, *words, prefix=(), **variables):
        command = [*prefix, "env", *(f"{name}={value}" for name, value in variables.items()), self.path, *words]
        return subprocess.run(list(map(str, command)), capture_output=True, encoding="utf-8", timeout=120, check=False)

    def run_command(self, *words, prefix=(), settings=None, **variables):
        """Run a command of the runtime. `settings` are those of a container's unit, besides its image and Podman."""
        command = [*prefix, "env", *(f"{name}={value}" for name, value in variables.items()), self.runtime, *words]
        text = json.dumps({"image": "id", "podman": "podman", **(settings or {})}, default=str)
        return subprocess.run(
            list(map(str, command)), input=text, capture_output=True, encoding="utf-8", timeout=120, check=False
        )

    def write_caller(self, module, expression):
        """Return a program for a part of a start. It exits with the `expression`, which may use its `arguments`, its
        `parent` process, and all names in this module of `picluster.runtime.system`."""
        source = f"import os\nfrom picluster.runtime.system.{module} import *\n"
        source += f"def main(arguments, parent=os.getppid()):\n    return ({expression}) or 0\n"
        digest = hashlib.sha256(source.encode()).hexdigest()
        call = f"run_program('picluster.caller', '{digest}', {{'picluster.caller': {source!r},"
        program = self.write("caller", re.sub(r"run_program\('[\w.]+', '\w+', \{", lambda _: call, self.runtime.read_text()))
        program.chmod(0o755)
        return program

    def redirect(self, unit_text):
        """Return the text of a unit that calls this copy."""
        text = unit_text.replace(SCRIPT, str(self.path)).replace(RUNTIME, str(self.runtime))
        for place in (PINS, LOGS, SET_ASIDE):
            text = text.replace(place, f"{self.root}{place}")
        return text

    def write(self, path, text=""):
        file = self.root / path
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        return file

    def stand_in(self, program, line=":"):
        """Replace a program by a shell line. Its calls are recorded."""
        record = f'echo "{program} $*" >>{shlex.quote(str(self.root / "calls"))}'
        self.write(f"opt/picluster/bin/{program}", f"#!/bin/sh\n{record}\n{line}\n").chmod(0o755)

    def take_calls(self):
        """Return the calls of stand-ins since the last time."""
        file = self.root / "calls"
        calls = file.read_text().splitlines() if file.exists() else []
        file.unlink(missing_ok=True)
        return calls
