"""Projects that are made of `dockerfile_parts` by chance, and their edits."""

import gzip
import io
import itertools
import json
import shutil
import tarfile
from dataclasses import dataclass, replace

from tests.docker_judge.dockerfile_parts import BASE, PARTS

PARTS_IN_A_PROJECT = 4
ENDINGS = (
    "",
    "",
    "FROM {last} AS side\nRUN echo side >/tmp/side\nFROM {last}\nCOPY --from=side /tmp/side /out/",
    f"FROM {BASE}\nCOPY --from={{last}} /out /out",
)


@dataclass(frozen=True)
class Project:
    numbers: dict[str, int]
    """The names of its parts, in order, and what each has in place of `@`."""
    cuts: frozenset[int] = frozenset()
    """A new stage begins before the instructions at these positions."""
    ending: str = ""
    is_broken: bool = False

    @property
    def parts(self):
        return [PARTS[name] for name in self.numbers]

    def _fill(self, field):
        """Yield this field of each part, with the part's number."""
        for name, number in self.numbers.items():
            yield json.loads(json.dumps(getattr(PARTS[name], field)).replace("@", str(number)))

    def _merge(self, field):
        return {key: value for one in self._fill(field) for key, value in one.items()}

    def format_dockerfile(self):
        lines = [*self._fill("preamble"), *self._fill("before"), f"FROM {self.parts[0].base} AS stage0"]
        last = 0
        for position, instruction in enumerate(itertools.chain(*self._fill("instructions"))):
            if position in self.cuts:
                lines.append(f"FROM stage{last} AS stage{last + 1}")
                last += 1
            lines.append(instruction)
        lines += [self.ending.format(last=f"stage{last}"), "RUN exit 3" * self.is_broken]
        return "".join(f"{line}\n" for line in lines if line)

    def write(self, folder):
        build = {"context": "source", "args": self._merge("arguments"), "network": "none", "secrets": ["token"]}
        compose = {"services": {"web": {"build": build}}, "secrets": {"token": {"file": "token"}}}
        files = {f"source/{path}": text for path, text in self._merge("files").items()}
        files |= {"compose.yml": json.dumps(compose), "token": "sesame", "source/Dockerfile": self.format_dockerfile()}
        files[".env"] = "".join(f"{name}={value}\n" for name, value in self._merge("variables").items())
        shutil.rmtree(folder, ignore_errors=True)
        for path, text in files.items():
            (folder / path).parent.mkdir(parents=True, exist_ok=True)
            if text.startswith("->"):
                (folder / path).symlink_to(text[2:])
            else:
                (folder / path).write_bytes(_pack(text.encode()) if path.endswith(".tar.gz") else text.encode())


def _pack(content):
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        folder = tarfile.TarInfo("folder")
        folder.type = tarfile.DIRTYPE
        archive.addfile(folder)
        member = tarfile.TarInfo("folder/file")
        member.size, member.uid = len(content), 9
        archive.addfile(member, io.BytesIO(content))
    return gzip.compress(buffer.getvalue(), mtime=0)


def deal_projects(chance):
    """Each part is in one project. Those that may be refused are kept apart, so that they hide no others."""

    def kind(name):
        return PARTS[name].base, PARTS[name].refused_on

    for _, names in itertools.groupby(sorted(chance.sample(list(PARTS), len(PARTS)), key=kind), kind):
        alike = list(names)
        for start in range(0, len(alike), PARTS_IN_A_PROJECT):
            chosen = sorted(alike[start : start + PARTS_IN_A_PROJECT], key=_leaves_another_user)
            count = sum(len(PARTS[name].instructions) for name in chosen)
            cuts = frozenset(position for position in range(count) if chance.random() < 0.25)
            yield Project(dict.fromkeys(chosen, 1), cuts, chance.choice(ENDINGS))


def _leaves_another_user(name):
    return PARTS[name].instructions[-1].startswith("USER 200")


def list_versions(project, chance):
    """Return what the owner does, and the project after it. Each part is edited by itself, since a changed step would hide
    a stale one after it."""
    versions = [("the first build", project)]
    for name in chance.sample(list(project.numbers), len(project.numbers)):
        before = versions[-1][1]
        if "@" not in repr(PARTS[name]):
            continue
        after = replace(before, numbers=before.numbers | {name: chance.randrange(2, 8)})
        if chance.random() < 0.1:
            versions.append((f"a broken edit of {name}", replace(after, is_broken=True)))
        versions.append((f"an edit of {name}", after))
        if chance.random() < 0.2 or "stage" in name:
            versions += [(f"taking back the edit of {name}", before), (f"the same edit of {name} again", after)]
    return versions
