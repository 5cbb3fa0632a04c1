"""`picluster VERB`: finds the verb's module and runs it.

Only the chosen verb is imported: `picluster agent` has to start quickly on a Pi Zero, and must not import the dashboard.

Exit codes: 0 done (or healthy), 1 failed (or degraded), 2 down, or used wrongly; 130 interrupted.
"""

from __future__ import annotations

import atexit
import gc
import importlib
import importlib.util
import os
import sys
from collections.abc import Sequence
from functools import partial

from picluster import __version__
from picluster.cli.command_line import parse_line, replace_page_paths
from picluster.cli.verbs import COMPOSE_WORDS, VERB_SYNONYMS, VERBS, format_all_verbs, format_short_help
from picluster.core.console.progress_line import PROGRESS_LINE
from picluster.core.portable.console import prepare_output
from picluster.core.portable.host import NAME, WINDOWS, drop_forbidden_path_entries
from picluster.errors import InventoryError, PiclusterError, drop_error_numbers

CONSOLE_LIBRARIES = {
    "cryptography": ("cryptography", "which is needed for keys and certificates"),
    "fabric": ("fabric", "which is needed for SSH"),
    "packaging": ("packaging", "which is needed to choose the software for the nodes"),
    "paramiko": ("paramiko", "which is needed for SSH"),
    "rich": ("rich", "which is needed for colours and tables"),
    "segno": ("segno", "which is needed to draw QR codes"),
    "yaml": ("PyYAML", "which is needed to write cards and to read compose files"),
}
"""Libraries that nodes lack: by module name, the project's name and its purpose."""

CONSOLE_PACKAGES = ("picluster.lab",)
"""Our own packages that nodes do not get (`picluster.provision.software.agent_wheels`)."""
LINUX = ("Linux",)
UNIX = ("Linux", "macOS")
ON_NODES = "`picluster up` installs it on the Pis"
LIMITED = {
    "agent": (UNIX, ON_NODES),
    "companion": (LINUX, ON_NODES),
    "executor": (UNIX, ON_NODES),
    "replicator": (LINUX, ON_NODES),
    "notifier": (LINUX, "`picluster notify add` installs it on the Pis"),
    "reload": (UNIX, "it must run on a node: picluster run --root -- picluster reload"),
    "demo": (UNIX, "run it in WSL (`wsl --install`); it needs no Pi and no network"),
    "lab": (LINUX, "run it in a Debian virtual machine"),
    "spread": (UNIX, "run it in WSL, or use a Pi as the controller"),
}
"""The systems on which each of these verbs works, and the advice for others. The daemons that macOS has are those of the
demo."""
OWN_TERMINAL = (*LIMITED, "watch", "ssh", "docs", "completion", "image")
"""The verbs that get no notice when they are silent: daemons, and those that manage the terminal or pass it on."""
LAZY_VERBS = ("up", "services", *COMPOSE_WORDS, "logs", "status", "doctor", "events", "volumes")
"""The everyday verbs, which import each of our modules at its first use."""
NODE_LIBRARIES = frozenset({"fcntl", "grp", "pwd", "termios"})
"""Parts of Python that Windows lacks. Only options for nodes, such as `--run-dir`, load them."""


def explain_unsupported_verb(verb: str, system: str = NAME) -> str:
    """Return why the verb cannot work on this operating system, or an empty string if it can."""
    systems, advice = LIMITED.get(verb, ((system,), ""))
    return "" if system in systems else f"this does not work on {system}; {advice}"


def main(arguments: Sequence[str] | None = None) -> int:
    """Run picluster with these arguments (default: `sys.argv`), print expected errors as messages, and return the exit code.

    The code is 2 after such an error, 130 after Ctrl-C, and 1 after a broken pipe.
    """
    command_line = list(sys.argv[1:] if arguments is None else arguments)
    program = " ".join(["picluster", *[argument for argument in command_line[:1] if argument in (*VERBS, *COMPOSE_WORDS)]])
    if arguments is None:
        atexit.register(gc.freeze)  # or Python would search all objects for garbage, several times, before it ends
        if command_line and command_line[0] in LAZY_VERBS:
            import_lazily()
    prepare_output()
    drop_forbidden_path_entries()
    try:
        try:
            code = dispatch(command_line)
        finally:
            PROGRESS_LINE.erase()
        if sys.stdout is not None:
            sys.stdout.flush()
    except PiclusterError as error:
        from picluster.core.console.dialogue import fit_to_terminal  # noqa: PLC0415  daemons need it only at their end

        print(fit_to_terminal(f"{program}: {replace_page_paths(str(error))}", sys.stderr), file=sys.stderr)
        return 2
    except ModuleNotFoundError as error:
        library = (error.name or "").partition(".")[0]
        if (error.name or "") in CONSOLE_PACKAGES:
            print(f"{program}: this command is not installed on nodes; run it on your own machine", file=sys.stderr)
            return 2
        if library in NODE_LIBRARIES and WINDOWS:
            print(f"{program}: this option works only on a node; log in with `picluster ssh NODE`", file=sys.stderr)
            return 2
        if library not in CONSOLE_LIBRARIES:
            raise
        # Nodes have no pip, and need none.
        has_pip = importlib.util.find_spec("pip") is not None
        name, purpose = CONSOLE_LIBRARIES[library]
        fix = f"{sys.executable} -m pip install {name}" if has_pip else f"{program}, on your own machine"
        problem = f"the Python library {name} is missing, {purpose}"
        print(f"{program}: {problem}; run: {fix}", file=sys.stderr)
        return 2
    except KeyboardInterrupt:
        return 130
    except BrokenPipeError:
        discard_output()
        return 1
    except OSError as error:
        # From a file or device that the user named, such as a full disk for the output; the message names it.
        print(f"{program}: {drop_error_numbers(str(error))}", file=sys.stderr)
        discard_output()
        return 2
    return code


def import_lazily() -> None:
    """Defer the imports among our own modules, if Python can (PEP 810).

    Other imports stay as they are, since `dataclasses` does not recognise a `ClassVar` that is still to be imported.
    """
    if sys.version_info >= (3, 15):
        sys.set_lazy_imports_filter(
            lambda importer, name, _names: str(importer).startswith("picluster.") and name.startswith("picluster.")
        )
        sys.set_lazy_imports("all")


def dispatch(arguments: Sequence[str]) -> int:
    """Print the first screen, the help or the version, or run the verb that the arguments name, and return the exit code.

    The code is 2 without arguments, and for an unknown verb. Raises PiclusterError for a verb that this system does not
    support, unless its help is asked for.
    """
    if arguments[:1] == ["help"] and len(arguments) > 1:
        arguments = [*arguments[1:], "--help"]
    if set(arguments) in ({"all", "--help"}, {"--all", "--help"}):
        print(format_all_verbs())
        return 0
    is_terminal = sys.stdout is not None and sys.stdout.isatty()
    if not arguments and is_terminal:
        from picluster.cli.first_screen import build_first_screen  # noqa: PLC0415  the agent has to start quickly

        print(build_first_screen())
        return 2
    if not arguments or arguments[0] in ("-h", "--help", "help"):
        print(format_short_help() if is_terminal else format_all_verbs())
        return 0 if arguments else 2
    if arguments[0] in ("--version", "version"):
        print(f"picluster {__version__}")
        return 0
    arguments = ["services", *arguments] if arguments[0] in COMPOSE_WORDS else arguments
    verb = arguments[0]
    if verb not in VERBS:
        print(f"picluster: there is no command {verb!r}. {suggest_verbs(verb)}", file=sys.stderr)
        return 2
    if reason := explain_unsupported_verb(verb):
        if not {"-h", "--help"} & set(arguments):
            raise PiclusterError(reason)
        print(f"usage: picluster {verb}\n\n{VERBS[verb]}. However, {reason}")
        return 0
    if verb in OWN_TERMINAL:
        return run_command(verb, arguments[1:])
    from picluster.core.console.silence import SILENCE_NOTICE  # noqa: PLC0415  the agent has to start quickly

    with SILENCE_NOTICE.watch_output():
        if {"-f", "--follow", "-w", "--watch"} & set(arguments):
            SILENCE_NOTICE.repeats = False
        return run_command(verb, arguments[1:])


def run_command(verb: str, line: Sequence[str]) -> int:
    """Parse the arguments after the verb, run its command, and return the exit code.

    If the command tolerates mistakes in the inventory, they only cause warnings.
    """
    try:
        command, options = parse_line(verb, line)
    except SystemExit as stop:  # the help or a usage error has been printed
        return stop.code if isinstance(stop.code, int) else 2
    if not command.tolerates_mistakes(options):
        return command.run(options)
    from picluster.inventory.files import tolerating_mistakes  # noqa: PLC0415  the agent has to start quickly

    with tolerating_mistakes(partial(warn_once, set())):
        return command.run(options)


def warn_once(warned: set[str], error: InventoryError) -> None:
    """Print a mistake of the inventory as a warning, unless it is in `warned`, and add it there."""
    if str(error) not in warned:
        warned.add(str(error))
        print(
            f"{replace_page_paths(str(error))}\n! skipping the invalid lines, so the output may be incomplete",
            file=sys.stderr,
        )


def discard_output() -> None:
    """Discard the output that is left in the buffer after an error, so that it causes no second error at exit."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())


def suggest_verbs(word: str) -> str:
    """Return a "Did you mean" sentence with the verbs that resemble this word, or the way to the help if none does."""
    import difflib  # noqa: PLC0415  only for unknown verbs

    compose_verbs = [verb for verb in difflib.get_close_matches(word, [*VERBS, *COMPOSE_WORDS], 1, 0.8) if verb not in VERBS]
    similar_verbs = (
        [VERB_SYNONYMS[word]] if word in VERB_SYNONYMS else compose_verbs or difflib.get_close_matches(word, VERBS, 3)
    )
    similar_verbs = similar_verbs or [verb for verb in VERBS if len(word) > 1 and verb.startswith(word)]
    if similar_verbs:
        return f"Did you mean {' or '.join(f'picluster {verb}' for verb in similar_verbs)}? All commands: picluster help all"
    return "Common commands: picluster help. All commands: picluster help all"


if __name__ == "__main__":
    sys.exit(main())
