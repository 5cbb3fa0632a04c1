"""Two controllers: the directory with the inventory and its secrets is copied to another machine, and somebody works there.

Everything that keeps them apart is on the nodes: a lock for the time of the work, and agents that refuse what is older.
"""

from __future__ import annotations

import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.machines.cluster.reports import ask_json, check_nothing_to_do
from tests.machines.support.founded import founded
from tests.machines.support.fresh import YES, FreshStage

ANNA, BEN = "anna", "ben"
PACKAGE = "lab-hello"
EPOCHS = r"epoch 2\b\D+ 1\b"
"""That of the nodes, and that of the old copy."""


def copied(stage: FreshStage) -> Path:
    """Onto another machine, as `cp -a` or `rsync -a` would: modes stay."""
    desk = Path(tempfile.mkdtemp(prefix="copy-", dir=stage.desk.parent))
    shutil.copy2(stage.desk / "home.toml", desk)
    shutil.copytree(stage.desk / "home.secrets", desk / "home.secrets")
    return desk


def wish(desk: Path, package: str) -> None:
    file = desk / "home.toml"
    file.write_text(re.sub("^(# )?packages = .*$", f'packages = ["{package}"]', file.read_text(), flags=re.MULTILINE))


def whoever_has_the_copy_is_controller_too_and_is_told_of_the_other_one_at_work(stage: FreshStage) -> None:
    second = copied(stage)
    with stage.elsewhere(second, BEN):
        # Neither a password nor a question about a host key: the copy knows the nodes, and they know it.
        check_nothing_to_do(stage)
    for desk in (stage.desk, second):
        wish(desk, PACKAGE)
    with ExitStack() as ends:
        with stage.package_lock("pi1"):
            with stage.elsewhere(stage.desk, ANNA):
                first = ends.enter_context(stage.begun("up", "--yes"))
            assert stage.says(first, "pi1: .*unattended-upgr"), "it waits for dpkg's lock, and has the node to itself"
            with stage.elsewhere(second, BEN):
                said = stage.picluster("up", "--yes", "--limit", "pi1", code=2).text
        assert re.search(rf"pi1 .*{ANNA}@.* \d\d:\d\d:\d\d", said), said
        assert stage.ended(first) == 0
    with stage.elsewhere(second, BEN):
        check_nothing_to_do(stage)
    assert all("hello" in stage.pi(name).run("cat", "/usr/share/lab-hello") for name in stage.names)


def a_copy_that_has_become_old_changes_nothing(stage: FreshStage) -> None:
    second = copied(stage)
    stage.picluster("node", "remove", "pi3", "--yes")
    files = {name: stage.pi(name).run("cat", "/etc/picluster/cluster.toml") for name in ("pi1", "pi2")}
    with stage.elsewhere(second, BEN):
        nodes = ask_json(stage, "up", "--yes", "--limit", "pi1,pi2", code=2)["report"]["nodes"]
        assert [(node["state"], bool(re.search(EPOCHS, node["text"]))) for node in nodes] == [("failed", True)] * 2, nodes
        assert re.search(EPOCHS, stage.picluster("node", "remove", "pi2", "--yes", code=2).text)
    assert files == {name: stage.pi(name).run("cat", "/etc/picluster/cluster.toml") for name in ("pi1", "pi2")}


def a_copy_from_before_another_key_says_so_before_it_brings_the_old_one_back(stage: FreshStage) -> None:
    second = copied(stage)
    stage.picluster("key", "rotate", "--yes")
    with stage.elsewhere(second, BEN):
        [refusal] = ask_json(stage, "up", "--yes", code=2)["plan"]["refusals"]
        assert refusal["code"] == "outdated-copy"
        said = stage.picluster("up", "--overwrite", answers=[(YES, "n")]).text
        assert "picluster key rotate" in said
    check_nothing_to_do(stage)


@contextmanager
def agent_with(stage: FreshStage, key: Path) -> Iterator[None]:
    """An SSH agent that has this key, while the block lasts."""
    before, place = stage.environment, stage.desk / "agent.sock"
    process = subprocess.Popen(["ssh-agent", "-D", "-a", str(place)], stdout=subprocess.DEVNULL)
    try:
        stage.environment = {**before, "SSH_AUTH_SOCK": str(place)}
        add = ["ssh-add", "-q", str(key)]
        stage.until(
            lambda: not subprocess.run(add, env=stage.environment, capture_output=True, check=False, timeout=10).returncode,
            "the agent has the key",
        )
        yield
    finally:
        stage.environment = before
        process.kill()
        process.wait()
        place.unlink(missing_ok=True)


@founded("pi1", most_s=200.0)
def test_another_login_key_takes_the_place_of_one_that_others_may_have(stage: FreshStage) -> None:
    """As docs/guides/nodes.md has it."""
    secrets = stage.desk / "home.secrets"
    old, old_public = stage.desk / "old", (secrets / "controller.pub").read_text().split()[1]
    (secrets / "controller").rename(old)
    (secrets / "controller.pub").unlink()
    assert sorted(Path(file).name for file in ask_json(stage, "new", "home")["secrets"]) == ["controller", "controller.pub"]
    with agent_with(stage, old):
        stage.picluster("up", "home", "--yes")
        stage.picluster("run", "-i", "home", "--", rf"sed -i '\|{old_public}|d' ~/.ssh/authorized_keys")
    check_nothing_to_do(stage)
    assert old_public not in stage.pi("pi1").run("cat", "/home/pi/.ssh/authorized_keys")
    with agent_with(stage, old):
        (secrets / "controller").rename(stage.desk / "new")
        (secrets / "controller").touch(mode=0o600)
        assert "pi1" in stage.picluster("up", "--yes", code=2).text, "the old one opens nothing any more"


@founded("pi1", "pi2", "pi3", most_s=400.0)
def test_a_copy_of_the_folder_works_until_it_is_out_of_date(stage: FreshStage) -> None:
    whoever_has_the_copy_is_controller_too_and_is_told_of_the_other_one_at_work(stage)
    a_copy_from_before_another_key_says_so_before_it_brings_the_old_one_back(stage)
    a_copy_that_has_become_old_changes_nothing(stage)
