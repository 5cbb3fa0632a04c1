"""A real ssh-agent, ended by its pid."""

import os
import subprocess
import tempfile
from contextlib import contextmanager
from pathlib import Path

from picluster.provision.ssh.keys import make_key_pair
from tests.needs import need
from tests.patience import PATIENCE_S, until


@contextmanager
def agent_with(count, confirmed=()):
    """Its socket, and the public lines of its keys. It refuses to sign with those whose number is in `confirmed`."""
    need("ssh")
    with tempfile.TemporaryDirectory() as name:
        path = Path(name) / "agent.sock"
        environment = {**os.environ, "SSH_AUTH_SOCK": str(path), "SSH_ASKPASS": "false", "SSH_ASKPASS_REQUIRE": "force"}
        process = subprocess.Popen(["ssh-agent", "-D", "-a", str(path)], stdout=subprocess.DEVNULL, env=environment)
        try:
            until(path.exists, "the agent does not listen")
            pairs = [make_key_pair(f"key {number}") for number in range(count)]
            for number, (private, _) in enumerate(pairs):
                command = ["ssh-add", "-q", *(["-c"] if number in confirmed else []), "-"]
                subprocess.run(command, input=private, text=True, env=environment, check=True, timeout=PATIENCE_S)
            yield path, [public for _, public in pairs]
        finally:
            process.kill()
            process.wait(PATIENCE_S)
