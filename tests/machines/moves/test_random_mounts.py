"""Apps with random mounts write anywhere, move in from the real Docker, and go back. After each move, undo and export:

    each file that a container saw is seen again, or it was named and the move needed the owner's consent
    no file that Docker had is gone

Each file has a content of its own. `PICLUSTER_SEED` chooses the apps; without it, each run draws new ones.
"""

import itertools
import json
import os
import posixpath
import random
import re
import shlex
import time

import pytest

from tests.docker_judge import images as probes
from tests.machines.apps.test_data_of_an_app import begin
from tests.machines.cluster.test_worst_days import LONG_S, logs_after_a_failure
from tests.machines.moves.test_moving_in import old_machine
from tests.machines.moves.test_proof_of_a_move import _parts  # noqa: F401
from tests.machines.support.fresh import fresh

APPS = int(os.environ.get("PICLUSTER_APPS", "3"))
FOLDERS = ("./a", "./a/b", "./c", "../{app}-beside", "/home/me/{app}-far", "named")
FILES = ("./a/f.conf", "./a/b/g.txt", "./top.json", "./state.db", "../{app}-beside/h.yml")
LAYER_FOLDERS = ("/w", "/scratch/new", "/data")
"""The last one is a VOLUME of some images."""
SEE = "busybox find /m /w /scratch /data -type f -exec md5sum {} + 2>/dev/null; :"


class App:
    """Its files and containers are drawn at random."""

    def __init__(self, name, chance):
        self.name = name
        self.chance = chance
        self.numbers = itertools.count()
        self.mounts = {part: self.draw_mounts() for part in ("web", "worker")[: chance.choice((1, 1, 2))]}
        self.image = chance.choice(("probe:1", "probe:volume"))

    def draw_mounts(self):
        """Returns the source and whether it is read-only, by target."""
        mounts = {}
        sources = self.chance.sample((*FOLDERS, *FILES), self.chance.randint(2, 4))
        for number, source in enumerate(sorted(sources, key=lambda source: source in FILES)):
            outer = [target for target, (other, is_read_only) in mounts.items() if not is_read_only and "." not in target]
            parent = self.chance.choice(("/m", "/m", *outer))
            name = f"{number}{posixpath.splitext(source)[1] if source in FILES else ''}"
            mounts[f"{parent}/{name}"] = (source.format(app=self.name), self.chance.random() < 0.45)
        return mounts

    def make_content(self):
        return f"content-{self.name}-{next(self.numbers)}-end"

    def list_host_files(self):
        paths = (*FILES, *(f"{folder}/first" for folder in FOLDERS[:-1]))
        return [posixpath.normpath(posixpath.join(f"/home/me/{self.name}", path.format(app=self.name))) for path in paths]

    def format_compose_file(self, port):
        services = {
            part: {
                "image": self.image,
                "restart": "always",
                "stop_signal": "SIGKILL",
                "command": ["httpd", "-f", "-h", "/etc"],
                "volumes": [f"{source}:{target}{':ro' * is_read_only}" for target, (source, is_read_only) in mounts.items()],
            }
            for part, mounts in self.mounts.items()
        }
        services["web"]["ports"] = [f"{port}:80"]
        return json.dumps({"services": services, "volumes": {"named": {}}})

    def draw_writes(self, part):
        """Returns a shell line. A write into a read-only mount fails, as it would for the program."""
        places = [*self.mounts[part], *[self.chance.choice(LAYER_FOLDERS)] * (self.chance.random() < 0.4)]
        paths = (place if "." in place else f"{place}/written-{next(self.numbers)}" for place in places)
        lines = (f"mkdir -p {posixpath.dirname(path)}; echo {self.make_content()} >{path}" for path in paths)
        return "".join(f"({line}) 2>/dev/null; " for line in lines if self.chance.random() < 0.7) + ":"


class Judge:
    def __init__(self, stage, docker):
        self.stage = stage
        self.docker = docker
        self.findings = []
        self.endings = []

    def type_command(self, line):
        said = self.stage.picluster(*shlex.split(line), code=None, most_s=LONG_S)
        print(f"$ picluster {line}", *(row for row in said.text.splitlines() if not re.search("[·●] pi", row)), sep="\n")
        return said.code, " ".join(said.text.split())

    def run_in(self, app, part, line, *, is_on_pis):
        if is_on_pis:
            return self.stage.picluster("exec", "-T", f"{app.name}/{part}", "sh", "-c", line).text
        return self.docker.run(f"docker exec {app.name}-{part}-1 sh -c {shlex.quote(line)}")

    def write(self, app, *, is_on_pis):
        for part in app.mounts:
            self.run_in(app, part, app.draw_writes(part), is_on_pis=is_on_pis)

    def see(self, app, *, is_on_pis):
        """Returns the digest of each file that is not empty, by container and path."""
        lines = {part: self.run_in(app, part, SEE, is_on_pis=is_on_pis).splitlines() for part in app.mounts}
        files = {(part, line.split()[1]): line.split()[0] for part in lines for line in lines[part] if line}
        return {key: digest for key, digest in files.items() if not digest.startswith("d41d8cd9")}

    def list_contents(self, app):
        line = f"grep -rhoas 'content-{app.name}-[0-9]*-end' /home/me /var/lib/docker --exclude-dir=merged --exclude=busybox"
        return set(self.docker.run(f"{line} || :").split())

    def grow(self, app, port):
        for file in app.list_host_files():
            self.docker.run(f"mkdir -p {posixpath.dirname(file)}; echo {app.make_content()} >{file}")
        (self.docker.home / "me" / app.name / "compose.yml").write_text(app.format_compose_file(port))
        self.docker.run(f"chown -R me /home/me/{app.name}*")
        self.docker.up(f"me/{app.name}")
        self.write(app, is_on_pis=False)

    def move(self, app, line, *, to_pis):
        """Returns whether the app has moved. The owner agrees only after a refusal."""
        before = self.see(app, is_on_pis=not to_pis)
        contents = self.list_contents(app)
        code, said = self.type_command(f"{line} --yes")
        has_agreed = bool(code)
        if has_agreed:
            self.endings.append("refused")
            self.compare(app, f"{line}, refused", before, said * (not to_pis), is_on_pis=not to_pis)
            if "--accept-differences" not in said:
                self.findings.append(f"{app.name}: {line} fails: {said[-400:]}")
                return False
            before = self.see(app, is_on_pis=not to_pis)
            code, said = self.type_command(f"{line} --yes --accept-differences")
        self.endings.append("failed" if code else "moved")
        if code:
            self.findings.append(f"{app.name}: {line} fails with consent: {said[-400:]}")
            return False
        self.compare(app, line, before, said.partition("accepted:")[2] * has_agreed, is_on_pis=to_pis)
        self.findings += [f"{app.name}: after {line}, Docker has lost {lost}" for lost in contents - self.list_contents(app)]
        return True

    def compare(self, app, step, before, accepted, *, is_on_pis):
        after = self.see(app, is_on_pis=is_on_pis)
        for (part, path), digest in before.items():
            if after.get((part, path)) != digest and not is_named(path, app.mounts[part], accepted):
                self.findings.append(f"{app.name}: after {step}, {part} no longer sees {path} of {app.mounts[part]}")

    def play(self, app):
        code, said = self.type_command(f"services add --from me@oldpi:{app.name} --yes")
        assert code == 0, said
        for source, is_read_only in (mount for mounts in app.mounts.values() for mount in mounts.values()):
            is_written = any(other == (source, False) for mounts in app.mounts.values() for other in mounts.values())
            if source.endswith("-far") and is_read_only and not is_written and f"shares={source}" not in said:
                self.findings.append(f"{app.name}: {source} becomes a private copy without a word")
        time.sleep(3)  # the times of files on two machines are compared
        self.write(app, is_on_pis=False)
        if app.chance.random() < 0.4:
            self.docker.run(f"echo {app.make_content()} >{app.chance.choice(app.list_host_files())}")
        if not self.move(app, f"up {app.name} --no-rehearsal", to_pis=True):
            return
        self.write(app, is_on_pis=True)
        if app.chance.random() < 0.3:  # as on a new machine
            self.docker.compose(f"me/{app.name}", "down --volumes")
            self.docker.run(f"rm -r /home/me/{app.name}*")
        self.move(app, f"services export {app.name} --to me@oldpi", to_pis=False)


def is_named(path, mounts, text):
    """By its path in the container or on the machine, or among several files of a folder."""
    target = max((target for target in mounts if f"{path}/".startswith(f"{target}/")), key=len, default="")
    host_path = mounts[target][0].lstrip("./") + path.removeprefix(target) if target else path
    folders = [*re.findall(r"files in (/[^\s,.]*)", text), *re.findall(r"(/\S+)/\S+ and \d+ more", text)]
    return path in text or host_path in text or any(path.startswith(folder) for folder in folders)


@pytest.mark.rare
@pytest.mark.needs("dnsmasq")
@fresh(3, powered=False, prepared=True, most_s=600.0 * APPS)
def test_each_file_is_seen_again_or_the_owner_has_agreed(stage):
    seed = int(os.environ.get("PICLUSTER_SEED") or random.randrange(1_000_000))
    begin(stage)
    with old_machine(stage) as docker, logs_after_a_failure(stage):
        docker.load("probe:1", {"Env": ["PATH=/bin"]}, probes.layer())
        docker.load("probe:volume", {"Env": ["PATH=/bin"], "Volumes": {"/data": {}}}, probes.layer())
        judge = Judge(stage, docker)
        assert judge.type_command("up --yes")[0] == 0
        for number in range(APPS):
            app = App(f"app{number}", random.Random(seed + number))
            judge.grow(app, 8100 + number)
            judge.play(app)
        print(f"PICLUSTER_SEED={seed}", judge.endings)
        assert not judge.findings, "\n".join([f"PICLUSTER_SEED={seed}", *judge.findings])
