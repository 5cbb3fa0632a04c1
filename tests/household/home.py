"""The household on three virtual Pis, set up and operated through picluster's command line only.

Whatever takes time is a generator that yields while it waits. `Home.run` advances several of them in one thread, so faults
overlap although the lab is not thread-safe.
"""

from __future__ import annotations

import json
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Generator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

from tests.household import clients, images, news
from tests.machines.support.fresh import WEB, FreshStage, put_cards_in

T = TypeVar("T")
Task = Generator[None, None, T]

STEP_S = 0.05
COMMAND_S = 600.0
ROUTER = "10.77.0.1"
DNS = "10.77.0.53"
SITE = "folder.lan"


@dataclass(frozen=True)
class Service:
    """One that runs once, with a copied volume of the same name."""

    address: str
    nodes: tuple[str, str]
    process: str
    """The name of its program in the list of processes."""
    size_mb: int
    in_memory_s: float = 0.0
    """How long the program itself may keep a confirmed write in memory."""


AUTOSAVE_S = 5
SERVICES = {
    "folder": Service("10.77.0.61", ("pi3", "pi2"), "folder-server", 400),
    "home-assistant": Service(
        "10.77.0.62", ("pi1", "pi2"), "hass", 200, in_memory_s=10.0
    ),  # it commits every 5 s, in a queue
    "mosquitto": Service("10.77.0.63", ("pi2", "pi3"), "mosquitto", 150, in_memory_s=AUTOSAVE_S + 1),
    "postgres": Service("10.77.0.64", ("pi3", "pi1"), "postgres", 400),
}
DATABASE_PASSWORD = "open-sesame"
COMPOSE = f"""\
services:
  postgres:
    image: {images.POSTGRESQL.image}
    restart: unless-stopped
    environment:
      POSTGRES_PASSWORD: {DATABASE_PASSWORD}
    ports: ["5432:5432"]
    volumes: ["postgres:/var/lib/postgresql/data"]
volumes:
  postgres:
"""
FOLDER_UNIT = f"[Service]\nExecStart=/usr/local/bin/folder-server /srv/folder {clients.Folder.PORT}\nRestart=on-failure\n"
FOLDER = f"""
[addresses.folder]
address = "{SERVICES["folder"].address}"

[services.folder]
unit = "folder.service"
address = "folder"
volumes = ["folder"]
check = {{ http = "http://localhost:{clients.Folder.PORT}/ok", every_s = 2 }}
files = {{ "/etc/systemd/system/folder.service" = "folder.service", "/usr/local/bin/folder-server" = "folder-server" }}

[volumes.folder]

[sites]
address = "web"

[sites."{SITE}"]
service = "folder"
port = {clients.Folder.PORT}
"""


@dataclass(frozen=True)
class Result:
    code: int
    output: str
    errors: str


class Home:
    def __init__(self, stage: FreshStage, registry: images.Registry, command: Sequence[str] = ()) -> None:
        """`command` is the picluster under test; by default this one."""
        self.stage, self.world, self.registry = stage, stage.world, registry
        self.inventory = stage.desk / "home.toml"
        self.has_news = False
        self.log: Callable[[str], None] = lambda text: print(text, flush=True)
        self._command = command or (sys.executable, "-m", "picluster.cli.main")
        self._environment = {**stage.environment, "COLUMNS": "200", "NO_COLOR": "1"}
        if command:
            del self._environment["PYTHONPATH"]

    def describe(self, keep_s: int) -> None:
        """Write the inventory as an owner would, and boot the Pis with their cards."""
        self.begin()
        self.add("dns", address=DNS, upstream=ROUTER)
        self.add_broker(keep_s)
        self.add_assistant(keep_s)
        self.add_database(keep_s)
        self.add_folder(keep_s)
        self.stores: dict[str, clients.Store] = {
            "folder": self.folder,
            "home-assistant": self.assistant,
            "mosquitto": self.broker,
            "postgres": self.database,
        }

    def begin(self) -> None:
        nodes = [f"--node={name}={self.world.address(name)}" for name in self.stage.names]
        self.must("new", "home", "--yes", "--no-look", *nodes, f"--address=web={WEB}")
        put_cards_in(self.stage, *self.stage.names)

    def add_broker(self, keep_s: int) -> None:
        self.add("mosquitto", address=SERVICES["mosquitto"].address)
        self._place("mosquitto", keep_s)
        with (self.stage.desk / "mosquitto/mosquitto.conf").open("a") as settings:
            settings.write(f"autosave_on_changes false\nautosave_interval {AUTOSAVE_S}\n")
        password = (self.stage.desk / "home.secrets/mosquitto-password").read_text().strip()
        self.broker = clients.Broker(SERVICES["mosquitto"].address, password)

    def add_assistant(self, keep_s: int) -> None:
        self.add("home-assistant", address=SERVICES["home-assistant"].address, zone="Europe/Berlin")
        self.use_image(images.HOME_ASSISTANT)
        # So long a version that hangs is waited for.
        self.edit("services.home-assistant", start_s=300, watch_s=None)
        self._place("home-assistant", keep_s)
        self.assistant = clients.HomeAssistant(SERVICES["home-assistant"].address, self.stage.desk / "home.secrets")

    def add_database(self, keep_s: int) -> None:
        (self.stage.desk / "compose.yml").write_text(COMPOSE)
        answers = ("name=postgres", f"address={SERVICES['postgres'].address}", "node=pi3")
        self.must("services", "import", "compose.yml", "--yes", *(f"--set={answer}" for answer in answers))
        self._place("postgres", keep_s)
        self.database = clients.Database(SERVICES["postgres"].address, DATABASE_PASSWORD)

    def add_news(self) -> None:
        """An app on that database."""
        self.edit("services.postgres", ready=[f"{news.TOOLS}/pg_isready", "--host=127.0.0.1", "--username=postgres"])
        self.inventory.write_text(self.inventory.read_text() + news.SERVICE)
        self.registry.publish(news.NEWS, news.version(0))
        self.has_news = True

    def add_folder(self, keep_s: int) -> None:
        """With a site, and backups of all volumes."""
        desk = self.stage.desk
        (desk / "folder.service").write_text(FOLDER_UNIT)
        shutil.copy(Path(__file__).with_name("folder_server.py"), desk / "folder-server")
        (desk / "folder-server").chmod(0o755)
        self.inventory.write_text(self.inventory.read_text() + FOLDER)
        self.edit("backup", to="pi1")
        self._place("folder", keep_s)
        self.folder = clients.Folder(SERVICES["folder"].address)

    def _place(self, name: str, keep_s: int) -> None:
        service = SERVICES[name]
        self.edit(f"volumes.{name}", nodes=service.nodes, keep=f"{keep_s} s", size_mb=service.size_mb)

    def install(self) -> None:
        """Bring it all to the Pis, and take Home Assistant through its first page."""
        self.must("up", "--yes")
        self.onboard()

    def onboard(self) -> None:
        self.ask(self.assistant.onboarding, "Home Assistant shows its first page")
        with self.world.controller.enter():
            self.assistant.onboard()

    def add(self, recipe: str, **answers: str) -> None:
        self.must("services", "add", recipe, "--yes", *(f"--set={name}={answer}" for name, answer in answers.items()))

    def use_image(self, program: images.Program) -> None:
        self.edit(f"services.{program.name}", image=program.image)
        if program is images.HOME_ASSISTANT:  # the image lacks the requirements of default_config
            first = self.stage.desk / "home-assistant/first-configuration.yaml"
            first.write_text("frontend:\nhistory:\ncounter:\n  visits:\n")

    def edit(self, section: str, **values: object) -> None:
        """Set keys in a section of the inventory. None removes one."""
        before, header, rest = self.inventory.read_text().partition(f"[{section}]\n")
        assert header, f"the inventory has no [{section}]:\n{before}"
        body, *after = re.split(r"(?m)^(?=\[)", rest, maxsplit=1)
        for key, value in values.items():
            line = "" if value is None else f"{key} = {json.dumps(value)}\n"
            body = line + re.sub(rf"(?m)^{key} = .*\n", "", body)
        self.inventory.write_text("".join((before, header, body, *after)))

    # ── commands ────────────────────────────────────────────────────────────────────────────────────────────────────────

    def picluster(self, *words: str, quiet: bool = False) -> Task[Result]:
        """Run a command on the owner's computer. It is killed after `COMMAND_S`."""
        with (
            tempfile.TemporaryFile("w+", errors="replace") as output,
            tempfile.TemporaryFile("w+", errors="replace") as errors,
        ):
            with self.world.controller.enter():
                process = subprocess.Popen(
                    [*self._command, *words],
                    cwd=self.stage.desk,
                    env=self._environment,
                    stdin=subprocess.DEVNULL,
                    stdout=output,
                    stderr=errors,
                )
            if not quiet:
                self.log(f"$ picluster {shlex.join(words)}")
            try:
                yield from until(lambda: process.poll() is not None, COMMAND_S)
            finally:
                process.kill()
                process.wait()
            output.seek(0)
            errors.seek(0)
            result = Result(process.returncode, output.read(), errors.read())
        if not quiet:
            lines = [line for line in (result.output + result.errors).splitlines() if line.strip()]
            shown = lines[-12:] if result.code else lines[-1:]
            self.log("\n    ".join([f"picluster {words[0]} ended with {result.code}", *shown]))
        return result

    def must(self, *words: str) -> Result:
        [result] = self.run(self.picluster(*words))
        assert result.code == 0, f"picluster {shlex.join(words)} ended with {result.code}:\n{result.output}{result.errors}"
        return result

    def services(self) -> Task[dict[str, dict]]:
        """What `picluster services` says, by service. Empty if it hears no node."""
        result = yield from self.picluster("services", "--json", quiet=True)
        return {service["service"]: service for service in json.loads(result.output or "[]")}

    # ── waiting ─────────────────────────────────────────────────────────────────────────────────────────────────────────

    def run(self, *tasks: Task) -> list:
        """Advance all tasks until they have ended, and boot the Pis that ask for it. Returns their results."""
        results = {}
        while True:
            for task in tasks:
                try:
                    if task not in results:
                        next(task)
                except StopIteration as end:
                    results[task] = end.value
            if len(results) == len(tasks):
                return [results[task] for task in tasks]
            for name in self.world.handle_shutdowns():
                self.log(f"{name} reboots")
            time.sleep(STEP_S)

    def ask(self, question: Callable[[], T], what: str, most_s: float = 300.0) -> T:
        """The first true answer of a client. It asks from the owner's computer, and again after an error."""
        deadline = time.monotonic() + most_s
        while True:
            try:
                with self.world.controller.enter():
                    answer = question()
                if answer:
                    return answer
            except clients.ERRORS as error:
                answer = error
            assert time.monotonic() < deadline, f"not within {most_s:.0f} s: {what}. The last answer: {answer!r}"
            self.run(pause(0.5))


def successor_in(report: dict) -> str:
    """The node that would take a service over, by its entry in `picluster services --json`. Empty if there is none."""
    found = re.fullmatch(r"(\S+) takes over", report.get("if_it_died", ""))
    return found[1] if found else ""


def until(condition: Callable[[], object], most_s: float) -> Task[bool]:
    """Whether the condition came true in time."""
    deadline = time.monotonic() + most_s
    while not condition():
        if time.monotonic() > deadline:
            return False
        yield
    return True


def pause(seconds: float) -> Task[None]:
    yield from until(lambda: False, seconds)
