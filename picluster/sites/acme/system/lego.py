"""Runs lego 4 (go-acme.github.io/lego). Each node has an account of its own, which lego registers at its first run."""

from __future__ import annotations

import os
import ssl
import subprocess
from collections.abc import Callable, Mapping
from pathlib import Path

from picluster.errors import PiclusterError
from picluster.sites.acme.rules.history import Issued
from picluster.sites.acme.rules.lego_output import problem_in, without_secrets
from picluster.sites.acme.settings import Domain, with_patience

__all__ = ["request_certificate"]

LONGEST_S = 2 * 3_600.0
"""lego waits up to an hour for the name servers of some providers."""
OPENSSL_S = 60.0


def request_certificate(
    directory: Path, say: Callable[[str], None], domain: Domain, credentials: Mapping[str, str]
) -> Issued:
    """A new certificate with a new key. `directory` is lego's. Raises PiclusterError."""
    command = ["lego", "--accept-tos", "--pem", f"--path={directory}", f"--filename={domain.name}"]
    command += [f"--email={domain.email}", f"--server={domain.server}", f"--dns={domain.provider}"]
    command += [*(f"--domains={name}" for name in domain.names), *(f"--dns.resolvers={one}" for one in domain.resolvers)]
    result = directory / "certificates" / f"{domain.name}.pem"
    try:
        result.unlink(missing_ok=True)
        done = subprocess.run(
            [*command, *domain.options, "run"],
            env={
                "PATH": os.environ.get("PATH", os.defpath),
                "HOME": str(directory),
                **with_patience(domain.provider, credentials),
            },
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            timeout=LONGEST_S,
            check=False,
        )
        output = without_secrets(done.stdout.decode(errors="replace"), credentials)
        say(output.strip())
        if done.returncode or not result.exists():
            raise PiclusterError(problem_in(output))
        return _issued(domain, result)
    except subprocess.TimeoutExpired as error:
        raise PiclusterError(f"{error.cmd[0]} did not end within {error.timeout / 60:.0f} min") from None
    except (OSError, ValueError, subprocess.CalledProcessError) as error:
        raise PiclusterError(str(error)) from error


def _issued(domain: Domain, file: Path) -> Issued:
    """Raises OSError where HAProxy could not load the file."""
    ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(file)
    command = ["openssl", "x509", "-noout", "-startdate", "-enddate", "-in", str(file)]
    lines = subprocess.run(command, capture_output=True, text=True, check=True, timeout=OPENSSL_S).stdout.splitlines()
    begins_s, ends_s = (ssl.cert_time_to_seconds(line.partition("=")[2]) for line in lines)
    return Issued(file.read_text(encoding="ascii"), domain.names, domain.server, begins_s, ends_s)
