"""Builds a Python virtual environment from wheels, without pip and without a network.

A virtual environment is a directory with a link to Python and a file `pyvenv.cfg` (PEP 405);
`picluster.provision.remote.steps.wheels` unpacks the rest. The distribution's packages are visible in it, after the wheels:
it needs lgpio from there, and on 32 bits the libraries without wheels.

It is built in a temporary directory, tested, synced and then renamed, so an environment with its final name is complete. Its
files do not contain the temporary path.
"""

from __future__ import annotations

import re
import shutil
import sys
from contextlib import closing, suppress
from pathlib import Path

from picluster.core.frozen import frozen_dataclass
from picluster.core.portable.atomic import sync_directory
from picluster.provision.remote.card.damage import is_environment_whole, record_compiled_modules
from picluster.provision.remote.commands import CommandFailed
from picluster.provision.remote.failure import Failure, build_write_failure
from picluster.provision.remote.step_context import StepContext
from picluster.provision.remote.steps.files import make_parents
from picluster.provision.steps import Blob, Step

TEST_TIMEOUT_S = 120.0
FOR_CONTROLLERS = (
    r"/(rich/|picluster/(apps/(commands|moves)/|cards/|controller/|provision/software/|(.+/)?install(/|\.py)"
    r"|.+/remote/(?!copies\.py|.*__init__)))"
)
"""Modules that no daemon loads. Compiling takes most of the time of this step, so these are compiled when they are used."""
SCRIPT = """#!{python}
import sys

from {module} import {name}

sys.exit({call}())
"""


@frozen_dataclass
class MakeEnvironment(Step):
    """Build a virtual environment from wheels, unless a working one is there. After a build, all other stored blobs are
    deleted. If a wheel is damaged or does not fit, the old environment is unchanged."""

    path: str
    wheels: tuple[Blob, ...]
    program: str
    """The console script that must succeed in it (`NAME --version`) before it is used."""

    @property
    def blobs(self) -> tuple[Blob, ...]:
        return self.wheels

    def apply(self, context: StepContext) -> bool:
        environment = context.node.locate(self.path)
        if is_environment_whole(environment) and _test_program(context, environment, self.program) is None:
            return False
        build_directory = locate_build_directory(environment)
        try:
            make_parents(context, self.path)
            context.manifest.add({"kind": "environment", "name": self.path})
            shutil.rmtree(build_directory, ignore_errors=True)
            _build_environment(context, build_directory, self.path, self.wheels, self.program)
            if environment.exists():
                shutil.rmtree(environment)  # it is damaged, or was made for a Python that is no longer installed
            build_directory.replace(environment)
            sync_directory(environment.parent)
        except OSError as error:
            raise build_write_failure(self.path, error) from error
        finally:
            shutil.rmtree(build_directory, ignore_errors=True)
        _delete_other_blobs(context, {wheel.digest for wheel in self.wheels})
        return True


def locate_build_directory(environment: Path) -> Path:
    return environment.with_name(f".{environment.name}.part")


def _build_environment(
    context: StepContext, build_directory: Path, path: str, wheels: tuple[Blob, ...], program: str
) -> None:
    """Create a virtual environment that will be moved to `path`: unpack the wheels, write the program's script, compile, and
    test the program. Raises Failure. It is built in `build_directory` and left there, but its scripts already name the
    Python in `path`."""
    from picluster.provision.remote.steps.wheels import Wheel  # noqa: PLC0415  planning needs no zipfile

    python = f"{path}/bin/python3"
    site = _create_empty_environment(build_directory)
    script = ""
    for blob in wheels:
        with closing(Wheel(context.node.state_path("blobs") / blob.digest, blob.digest, blob.name)) as wheel:
            wheel.unpack(site, build_directory / "bin", python)
            script = wheel.read_console_scripts().get(program, script)
    if not script:
        raise Failure(f"no wheel provides the program {program}")
    _write_script(build_directory / "bin" / program, script, python)
    _compile_modules(context, build_directory, site)
    problem = _test_program(context, build_directory, program)
    if problem is not None:
        raise Failure(f"{program} fails with these wheels: {problem}")
    record_compiled_modules(build_directory)
    context.node.commands.run("sync", "--file-system", str(build_directory))


def _compile_modules(context: StepContext, environment: Path, site: Path) -> None:
    """Use all cores. A failure is ignored: a wheel may have modules for other Pythons, and the program's test follows."""
    options = ("-qq", "-j0", "-x", re.escape(str(site)) + FOR_CONTROLLERS)
    with suppress(CommandFailed):
        context.node.commands.run(str(environment / "bin/python3"), "-IS", "-m", "compileall", *options, str(site))


def _create_empty_environment(directory: Path) -> Path:
    """Create a virtual environment without packages, and return its site-packages directory."""
    python = Path(getattr(sys, "_base_executable", "") or sys.executable)
    major, minor, micro = sys.version_info[:3]
    site = directory / "lib" / f"python{major}.{minor}" / "site-packages"
    site.mkdir(parents=True)
    # Debian's Python reads this folder whatever its version, so the software survives an upgrade of the system.
    any_version = directory / "lib" / "python3" / "dist-packages"
    any_version.mkdir(parents=True)
    (any_version / "environment.pth").write_text(f"../../{site.parent.name}/{site.name}\n", encoding="utf-8")
    (directory / "bin").mkdir()
    (directory / "bin" / "python3").symlink_to(python)
    (directory / "bin" / "python").symlink_to("python3")
    configuration = f"home = {python.parent}\ninclude-system-site-packages = true\nversion = {major}.{minor}.{micro}\n"
    (directory / "pyvenv.cfg").write_text(configuration, encoding="utf-8")
    return site


def _write_script(path: Path, entry: str, python: str) -> None:
    """Write a console script; `entry` is its `module:name` (the entry points specification). `python` is the path of the
    interpreter that runs it. The file is made executable."""
    module, _, call = entry.partition("[")[0].strip().partition(":")
    source = SCRIPT.format(python=python, module=module.strip(), name=call.strip().partition(".")[0], call=call.strip())
    path.write_text(source, encoding="utf-8")
    path.chmod(0o755)


def _test_program(context: StepContext, environment: Path, program: str) -> str | None:
    """Run the environment's program with `--version`. Returns its error message, or None if it works."""
    python = environment / "bin" / "python3"
    script = environment / "bin" / program
    try:
        context.node.commands.run(str(python), str(script), "--version", most_s=TEST_TIMEOUT_S)
    except CommandFailed as failure:
        return failure.lines[-1] if failure.lines else str(failure)
    return None


def _delete_other_blobs(context: StepContext, digests: set[str]) -> None:
    """Delete all stored blobs, such as old wheels, except those with these digests."""
    with suppress(OSError):
        for blob in context.node.state_path("blobs").iterdir():
            if blob.name not in digests:
                blob.unlink()
