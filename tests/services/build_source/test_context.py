"""The files that a build gets, and when its digest changes."""

import hashlib
import os
import shutil
import time

import pytest

from picluster.core.frozen import replace
from picluster.errors import PiclusterError
from picluster.inventory.images.builds import Build, BuildSecret
from picluster.services.build_source.source import ContextTally, EntryKind, MissingSourceError, is_same_input
from picluster.services.build_source.system import context
from picluster.services.build_source.system.context import read_content, read_secrets, read_source
from picluster.services.outgoing.system import file_facts

FILES = {
    "Dockerfile": "FROM scratch\nCOPY . /\n",
    ".dockerignore": "*.log\n",
    "run.sh": "#!/bin/sh\ntrue\n",
    "src/app.py": "print(1)\n",
}
TREE = ("a.md", "b.txt", "docs/a.md", "docs/old/c.md", "src/docs/d.txt")


class Project:
    def __init__(self, folder, files=FILES):
        self.folder = folder
        self.write(files)

    def write(self, files):
        for name, text in files.items():
            (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / name).write_bytes(text.encode())
            (self.folder / name).chmod(0o644)
        return self

    def read(self, **settings):
        build = Build("localhost/a:built", "a", ("a",), str(self.folder), str(self.folder / "Dockerfile"))
        return read_source(replace(build, **settings), self.folder / "home.toml")

    def list_files(self, **settings):
        return [entry.path for entry in self.read(**settings).entries if entry.kind is not EntryKind.FOLDER]


@pytest.fixture
def project(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    return Project(tmp_path / "first")


@pytest.mark.parametrize(
    ("patterns", "ignored"),
    [
        ("*.md", "a.md"),
        ("**/*.md", "a.md docs/a.md docs/old/c.md"),
        ("**.md", "a.md docs/a.md docs/old/c.md"),
        ("  ./docs/  \n#b.txt", "docs/a.md docs/old/c.md"),
        ("/src/../b.txt", "b.txt"),
        ("*/docs", "src/docs/d.txt"),
        ("docs\n!docs/old", "docs/a.md"),
        ("docs\n!**/c.md", "docs/a.md"),
        ("!docs/old\ndocs", "docs/a.md docs/old/c.md"),
        ("*\n!src/**", "a.md b.txt docs/a.md docs/old/c.md"),
        ("[^a].???\n[a-b].m\\d", "a.md b.txt"),
        ("doc\na.m", ""),
    ],
)
def test_ignore_patterns(project, patterns, ignored):
    project.write(dict.fromkeys(TREE, "") | {".dockerignore": patterns})
    assert sorted(set(TREE) - set(project.list_files())) == ignored.split()


def test_the_ignore_file_of_the_dockerfile_replaces_that_of_the_context(project):
    files = project.write({"Dockerfile.dockerignore": "src\n", "a.log": ""}).list_files()
    assert ("a.log" in files, "src/app.py" in files) == (True, False)


def test_only_what_the_dockerfile_uses_is_read(project):
    project.write(dict.fromkeys(TREE, "") | {"Dockerfile": "FROM scratch\nCOPY ./*.md /docs/old/ src/*/d.txt /\n"})
    paths = [entry.path for entry in project.read().entries]
    assert paths == ["a.md", "docs", "docs/old", "docs/old/c.md", "src", "src/docs", "src/docs/d.txt"]
    (project.folder / "link.md").symlink_to("b.txt")
    assert {"link.md", "b.txt"} <= set(project.list_files())


def test_secrets_and_the_files_of_clusters_are_never_sent(project):
    settings = {"secrets": (BuildSecret("token", str(project.folder / "token")), BuildSecret("b", "", "B", "one"))}
    before = project.read(**settings)
    names = ("home.toml", "home.secrets/controller", "home.images/a", "home.images.json", "home.key", "token")
    project.write(dict.fromkeys((*names, "src/lab.secrets/cluster.key", "src/lab.toml"), "secret"))
    os.mkfifo(project.folder / "pipe")
    after = project.read(secrets=(settings["secrets"][0], BuildSecret("b", "", "B", "two")))
    assert (after.entries, after.digest) == (before.entries, before.digest)
    assert read_secrets(after.build) == {"token": b"secret", "b": b"two"}
    with pytest.raises(PiclusterError, match="secrets of a cluster"):
        project.read(context=str(project.folder / "home.secrets"))


@pytest.mark.parametrize(
    ("edit", "is_change"),
    [
        (lambda project: project.write({"src/app.py": "print(2)\n"}).read(), True),
        (lambda project: project.write({"src/app.py": "print(1)\r\n"}).read(), True),
        (lambda project: project.write({"src/new.py": ""}).read(), True),
        (lambda project: (project.folder / "run.sh").chmod(0o755) or project.read(), True),
        (lambda project: (project.folder / "empty").mkdir() or project.read(), True),
        (lambda project: project.read(arguments=(("A", "1"),)), True),
        (lambda project: (project.folder / "run.sh").chmod(0o664) or project.read(), False),
        (lambda project: project.write({"a.log": "", ".git/index": "", "src/__pycache__/a.pyc": ""}).read(), False),
        (lambda project: project.write({"Dockerfile": "\ufeffFROM scratch\r\nCOPY . /\r\n"}).read(), False),
        (lambda project: project.write({".dockerignore": "\ufeff*.log\r\n", "a.log": ""}).read(), False),
        (lambda project: Project(shutil.copytree(project.folder, project.folder.with_name("copy"))).read(), False),
    ],
)
def test_which_edits_change_the_digest(project, edit, is_change):
    assert is_same_input(project.read().digest, edit(project).digest) is not is_change


def test_a_checkout_on_windows_is_the_same_input_and_its_scripts_start(project, tmp_path):
    (project.folder / "run.sh").chmod(0o755)
    windows = Project(tmp_path / "second", {name: text.replace("\n", "\r\n") for name, text in FILES.items()})
    for name in FILES:
        (windows.folder / name).chmod(0o777)
    source = windows.read()
    assert is_same_input(project.read().digest, source.digest)
    entries = {entry.path: entry for entry in source.entries}
    assert (entries["run.sh"].mode, entries["src/app.py"].mode) == (0o755, 0o644)
    assert b"".join(read_content(source, entries["run.sh"])) == b"#!/bin/sh\ntrue\n"
    assert not is_same_input(project.read().digest, windows.write({"src/app.py": ""}).read().digest)


def test_an_unchanged_file_is_not_read_again_and_a_changed_one_is(project, monkeypatch):
    monkeypatch.setattr(file_facts, "RECENT_NS", 0)
    time.sleep(0.02)  # the kernel's timestamps are coarse
    source = project.read()
    with monkeypatch.context() as patch:
        patch.delattr(context, "_read_pieces")
        assert project.read() == source
    file = project.folder / "src/app.py"
    status = file.stat()
    file.write_text("print(2)\n")
    os.utime(file, ns=(status.st_atime_ns, status.st_mtime_ns))
    assert project.read().entries[-1].sha256 == hashlib.sha256(b"print(2)\n").hexdigest()
    with pytest.raises(PiclusterError, match="has changed since"):
        list(read_content(source, source.entries[-1]))


def test_what_is_missing_or_wrong_is_named(project):
    with pytest.raises(MissingSourceError, match="absent does not exist"):
        project.read(dockerfile=str(project.folder / "absent"))
    with pytest.raises(PiclusterError, match="Add a line TOKEN="):
        read_secrets(project.read(secrets=(BuildSecret("a", "", "TOKEN"),)).build)
    with pytest.raises(PiclusterError, match=r"\.dockerignore:2: this is not a valid pattern"):
        project.write({".dockerignore": "a\n[b"}).read()


@pytest.mark.parametrize(
    "content",
    [
        "a.md\r\nb.txt\r\n".encode("utf-16"),
        "# 中中上\nb.txt\n".encode("utf-16-be"),
        b"a.md\rb.txt\r",
        "# für Windows\nb.txt".encode("cp1252"),
    ],
)
def test_an_ignore_file_counts_as_people_save_it(project, content):
    (project.write({"b.txt": ""}).folder / ".dockerignore").write_bytes(content)
    assert "b.txt" not in project.list_files()


@pytest.mark.parametrize(
    "content",
    [
        b"a.md\r\n" + ".env\r\n".encode("utf-16-le"),
        b"# no line end" + ".env\r\n".encode("utf-16"),
        b"a.md\n" + ".env\n".encode("utf-8-sig"),
        "a.md\r\n".encode("utf-16") + b".env\n",
        "a.md\r\n".encode("utf-16") + b".env\r\n",
        "geheime Schlüssel\n".encode("cp1252"),
    ],
)
def test_an_ignore_file_that_is_not_one_text_refuses_the_build(project, content):
    (project.folder / ".dockerignore").write_bytes(content)
    with pytest.raises(PiclusterError, match=r"\.dockerignore:\d: this line is not in the encoding"):
        project.read()


@pytest.mark.parametrize("name", [".containerignore", "Dockerfile.containerignore"])
def test_podmans_ignore_file_counts_beside_dockers(project, name):
    files = project.write({name: "docs\n!docs/old\n!a.log\n", "a.log": "", **dict.fromkeys(TREE, "")}).list_files()
    assert {"a.log", "docs/a.md", "docs/old/c.md"} & set(files) == {"docs/old/c.md"}


@pytest.mark.parametrize(
    ("name", "size", "message"),
    [
        ("media/films/a.mkv", 50_000_000_000, "has 50.0 GB, and the limit is 20.0 GB. 50.0 GB of it is in media/films. Add"),
        ("disk.img", 50_000_000_000, "50.0 GB of it is in disk.img. Add"),
        ("Dockerfile", 500_000_000, "Dockerfile has 500 MB, and the limit is 1.0 MB"),
        (".dockerignore", 500_000_000, "dockerignore has 500 MB, and the limit is 1.0 MB"),
        ("deep/" + "a/" * 100 + "file", 0, "nested more than 100 deep, in deep. Add"),
    ],
    ids=["folder", "file", "dockerfile", "ignore-file", "depth"],
)
def test_what_is_too_large_is_refused_without_reading_it(project, name, size, message):
    os.truncate(project.write({name: ""}).folder / name, size)
    with pytest.raises(PiclusterError, match=message):
        project.read()
    if "ocker" not in name:
        assert project.write({".dockerignore": name.partition("/")[0]}).read()


def test_too_many_files_are_refused_with_their_folder(project):
    tally = ContextTally(project.read().build)
    for number in range(200_000):
        tally.add(f"web/node_modules/{number % 50}/{number}" if number > 500 else f"src/{number}", 1)
    with pytest.raises(PiclusterError, match=r"more than 200,000 files, at least 199,499 of them in web/node_modules\. Add"):
        tally.add("one more", 1)
