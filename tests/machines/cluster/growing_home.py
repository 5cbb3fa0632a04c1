"""An owner who follows the program's advice, and a client that checks every service of a cluster that changes its size."""

import http.client
import json
import re
import shlex
import sys
import time
from contextlib import suppress

from picluster.inventory.files import read_inventory
from tests.machines.support.dns_client import knows
from tests.machines.support.fresh import YES
from tests.machines.support.plans import list_planned_changes
from tests.machines.support.terminal import typed

EXCEPTION = re.compile(r"Traceback|\b[A-Z]\w+(Error|Exception)\b|\[Errno ")
COMMAND = re.compile(r"(?:: |\d\. |[Rr]un |[Ss]ee )picluster ([^\n]*?)(?=$|  |\. |\.$|, | and | when )", re.MULTILINE)
DASHBOARD = r"\b\d+ of \d+ Pis"
"""Shows that `watch` has heard the cluster."""
PLACEHOLDER = re.compile(r"\b[A-Z]{3,}\b")
COMMAND_S = 900.0
PATIENCE_S = 240.0


def list_advice(text):
    """The commands in a message that can be typed as they are."""
    return [line for line in dict.fromkeys(COMMAND.findall(text)) if not PLACEHOLDER.search(line)]


class Owner:
    def __init__(self, stage):
        self._stage = stage
        self._began_s = time.monotonic()

    def note(self, text):
        print(f"[{time.monotonic() - self._began_s:4.0f} s] {text}", flush=True)

    def types(self, line, codes=(0,), answers=((YES, "y"),) * 4, *, raw=False):
        """Every question gets a yes."""
        stage = self._stage
        said = typed(
            [sys.executable, "-m", "picluster.cli.main", *shlex.split(line)],
            answers,
            directory=stage.desk,
            environment=stage.environment,
            most_s=COMMAND_S,
            raw=raw,
            within=stage.world.controller.enter(),
            meanwhile=stage.world.handle_shutdowns,
        )
        self.note(f"$ picluster {line}: exit {said.code} in {said.took_s:.0f} s\n{'' if raw else said.screen}")
        assert said.code in codes, f"picluster {line} ended with {said.code}:\n{said.screen}"
        assert not EXCEPTION.search(said.text), f"picluster {line} shows a Python exception:\n{said.screen}"
        return said.screen

    def follows(self, said):
        """Run each next step of a command that has succeeded, and the next steps of those."""
        for line in list_advice(said.partition("Next:")[2]):
            if line.startswith("watch"):
                self.types(line, answers=[(DASHBOARD, "q")], raw=True)
            else:
                self.follows(self.types(line))

    def changes(self, line, **options):
        """Run a command that changes the Pis, and its advice."""
        said = self.types(line, **options)
        self.follows(said)
        assert list_planned_changes(self._stage) == [], f"picluster {line} has left this to up"
        return said

    def looks_into_a_fault(self):
        """Run what `status` advises for a cluster with a dead Pi, and what those commands advise."""
        seen, waiting = set(), ["status", "doctor"]
        while waiting:
            seen.add(line := waiting.pop())
            said = self.types(line, codes=(0, 1, 2))
            assert not re.search(r"usage: |unknown (command|option)", said), said
            looks = ("status", "doctor", "discover", "ps", "volumes", "docs ")
            waiting += [more for more in list_advice(said) if more.startswith(looks) and more not in (*seen, *waiting)]


class Client:
    """A device in the home. `members` are the Pis of the cluster, and `apps` the addresses of its apps."""

    def __init__(self, stage):
        self._stage = stage
        self.members = ["pi1", "pi2", "pi3"]
        self.apps = {}
        self.has_recipes = False
        self._first_starts = {}

    def fetch(self, address, port, path):
        with self._stage.world.controller.enter(), suppress(OSError, http.client.HTTPException):
            connection = http.client.HTTPConnection(address, port, timeout=3)
            try:
                connection.request("GET", path)
                response = connection.getresponse()
                return response.read().decode().strip() if response.status == 200 else None
            finally:
                connection.close()
        return None

    def check(self):
        """Wait until every service answers, from exactly the members that have power."""
        stage = self._stage
        running = sorted(name for name in self.members if name in stage.world.powered)
        inventory = read_inventory(stage.desk / "home.toml")
        web = str(inventory.configuration.find_address("web").address)
        if any(service.name == "hello" for service in inventory.services):
            self._await("hello", lambda: sorted({str(self.fetch(web, 80, "/name")) for _ in running * 3}), running)
        for app, address in self.apps.items():
            self._await(app, lambda address=address: bool(self.fetch(address, 8080, "/starts")), True)
            first_start = self.fetch(address, 8080, "/starts").splitlines()[0]
            assert self._first_starts.setdefault(app, first_start) == first_start, f"{app} has lost its data"
        if self.has_recipes:
            names = ["dns", *(node.name for node in inventory.nodes if node.address)]
            self._await("DNS", lambda: [name for name in ("dns", *stage.names) if self._resolves(name)], names)
            self._await("Slurm", lambda: self._run_a_job_on_each(running), running)

    def find_holder(self, name):
        status = json.loads(self._stage.picluster("status", "--json", code=None).text)
        return next(view["holder"] for view in status["cluster"]["addresses"] if view["name"] == name)

    def _await(self, what, look, expected):
        deadline_s = time.monotonic() + PATIENCE_S
        while (seen := look()) != expected:
            assert time.monotonic() < deadline_s, f"{what}: {seen} instead of {expected}"
            self._stage.world.handle_shutdowns()
            time.sleep(1)

    def _resolves(self, name):
        with suppress(OSError):
            return knows(self._stage.world.controller, f"{name}.lan")
        return False

    def _run_a_job_on_each(self, running):
        """The job starts on a Pi without a firewall, since srun listens on ports of its own choice."""
        pi = self._stage.pi(next(name for name in running if name != "pi2"))
        line = f"cd /tmp; srun --immediate=10 --nodes={len(running)} hostname"
        return sorted(pi.run("runuser", "-u", "pi", "--", "timeout", "20", "sh", "-c", line, check=False).split())
