"""What counts as changed is what Git says."""

import pytest

from tests.mutants.changes import find_changed_lines
from tests.tiers.stages import git


@pytest.mark.needs("git")
def test_edits_and_new_files_count_but_a_move_does_not(tmp_path):
    (package := tmp_path / "picluster/part").mkdir(parents=True)
    for name in ("edited", "moved", "gone"):
        (package / f"{name}.py").write_text("".join(f"{name}{number} = 1\n" for number in range(1, 10)))
    for words in (("init", "--quiet"), ("add", ".")):
        git(*words, checkout=tmp_path)
    before = git("write-tree", checkout=tmp_path)
    edited = package / "edited.py"
    edited.write_text(edited.read_text().replace("edited2 = 1", "a = 2\nb = 3").replace("edited7 = 1\n", ""))
    (package / "moved.py").rename(package / "renamed.py")
    (package / "gone.py").unlink()
    (package / "new.py").write_text("new = 1\n")
    git("add", ".", checkout=tmp_path)
    assert find_changed_lines(before, tmp_path) == {"picluster/part/edited.py": [2, 3, 7], "picluster/part/new.py": [1]}
