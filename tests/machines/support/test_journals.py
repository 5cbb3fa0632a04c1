import pytest

from tests.machines.support.journals import find_mistakes

JOURNAL = """\
python3[802]: Traceback (most recent call last):
systemd[1]: Started ssh.service.
python3[802]:   File "{file}", line 83, in drain
python3[802]:     wait(address)
python3[803]: OSError: of another process
python3[802]: {error}
python3[802]: KeyError: after the traceback
"""


@pytest.mark.parametrize(
    ("file", "error", "count"),
    [
        ("/opt/picluster/drain.py", "NameError: name 'wait' is not defined", 1),
        ("/opt/picluster/drain.py", "OSError: [Errno 28] No space left on device", 0),
        ("/usr/local/bin/photos", "NameError: name 'wait' is not defined", 0),
    ],
)
def test_only_a_mistake_in_picluster_fails_a_test(tmp_path, file, error, count):
    log = tmp_path / "pi1.log"
    log.write_text(JOURNAL.format(file=file, error=error), encoding="utf-8")
    assert len(find_mistakes([log, tmp_path / "never booted.log"])) == count
