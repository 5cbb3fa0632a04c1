"""Creates Linux namespaces without root or other programs (man 7 namespaces, user_namespaces; like `unshare -Urnm --pid`).

A process that creates a user namespace is root inside it, and nowhere else. There it may create network namespaces,
interfaces and nftables rules. The machine outside does not see them, and they disappear with their last process.

Some systems forbid this (Ubuntu 24.04 restricts it by AppArmor, some containers by seccomp; macOS has none):
`describe_missing_namespaces` tells the reason.
"""

from __future__ import annotations

import ctypes
import os
import select
import signal
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from types import TracebackType
from typing import NoReturn, Self

# linux/sched.h, linux/mount.h, linux/prctl.h
CLONE_NEWNS = 0x20000
CLONE_NEWUSER = 0x10000000
CLONE_NEWPID = 0x20000000
CLONE_NEWNET = 0x40000000
MS_RDONLY = 0x1
MS_NOSUID = 0x2
MS_NODEV = 0x4
MS_NOEXEC = 0x8
MS_REMOUNT = 0x20
MS_BIND = 0x1000
MS_REC = 0x4000
MS_PRIVATE = 0x40000
MNT_DETACH = 0x2
PR_SET_PDEATHSIG = 1
OWN_NETWORK = "/proc/thread-self/ns/net"

_libc = ctypes.CDLL(None, use_errno=True)


def call_libc(name: str, *arguments: object) -> int:
    """Make a system call through the C library (Python has `os.unshare` and `os.setns` only since 3.12). Raises OSError."""
    result: int = getattr(_libc, name)(*arguments)
    if result == -1:
        number = ctypes.get_errno()
        raise OSError(number, f"{name}: {os.strerror(number)}")
    return result


def isolate(*, pids: bool = False, users: bool = True) -> None:
    """Move this process, which must have a single thread, into its own user, network and mount namespaces, where it is root.
    With `pids`, its next child becomes process 1 of a PID namespace. Without `users` there is no user namespace, and the
    process must already be the machine's root.

    Raises OSError if the system forbids it.
    """
    uid = os.getuid()
    gid = os.getgid()
    call_libc("unshare", CLONE_NEWNET | CLONE_NEWNS | (CLONE_NEWPID if pids else 0) | (CLONE_NEWUSER if users else 0))
    if users:
        _write_id_maps(uid, gid, 0, 0)
    call_libc("mount", b"none", b"/", None, MS_REC | MS_PRIVATE, None)


def _write_id_maps(uid: int, gid: int, uid_inside: int, gid_inside: int) -> None:
    # An ordinary user may only map a group after disabling setgroups() (user_namespaces(7)).
    Path("/proc/self/setgroups").write_text("deny", encoding="ascii")
    Path("/proc/self/uid_map").write_text(f"{uid_inside} {uid} 1", encoding="ascii")
    Path("/proc/self/gid_map").write_text(f"{gid_inside} {gid} 1", encoding="ascii")


def run_isolated(function: Callable[[], int], *, users: bool = True) -> int:
    """Run the function as process 1 of its own user, network, mount and PID namespaces, and return its exit code. Without
    `users` there is no user namespace, and this process must be the machine's root.

    This process waits; the function runs in a forked grandchild, so other threads do not exist there. When the function
    ends, or any process of the chain is killed, the kernel kills everything that was started inside. An exception is printed
    and becomes 1; an end by a signal becomes 128 + its number. Raises OSError if the system forbids namespaces.
    """
    error_reader, error_writer = os.pipe()
    parent = os.getpid()
    child = os.fork()
    if child == 0:
        os.close(error_reader)
        _run_and_exit(lambda: _run_intermediate_process(function, parent, error_writer, users=users))
    os.close(error_writer)
    with os.fdopen(error_reader, encoding="utf-8") as pipe:
        error_number = pipe.read()
    code = _wait_for_child(child)
    if error_number:
        raise OSError(int(error_number), os.strerror(int(error_number)))
    return code


def _run_intermediate_process(function: Callable[[], int], parent: int, error_writer: int, *, users: bool) -> int:
    """Enter new namespaces, fork the child that runs the function as process 1, and return its exit code.

    Only that child is in the new PID namespace. If namespaces are forbidden, the error's number is written to
    `error_writer`. `parent` is the ID of the parent process: this one is killed when that dies, and returns 1 if it is gone
    already.
    """
    try:
        isolate(pids=True, users=users)
    except OSError as error:
        os.write(error_writer, str(error.errno).encode())
        return 1
    os.close(error_writer)
    call_libc("prctl", PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
    if os.getppid() != parent:
        return 1
    lifeline, lifeline_writer = os.pipe()
    child = os.fork()
    if child == 0:
        os.close(lifeline_writer)
        _run_and_exit(lambda: _run_as_init(function, lifeline))
    os.close(lifeline)
    # Ctrl-C reaches the whole foreground group: the function handles it, and this process continues to wait.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    return _wait_for_child(child)


def _run_as_init(function: Callable[[], int], lifeline: int) -> int:
    """Run the function as process 1 of a PID namespace, which mounts /proc and dies with its parent. Return the exit code.

    `lifeline` is the reading end of a pipe that the parent holds open. If it is closed already, 1 is returned and the
    function does not run.
    """
    call_libc("prctl", PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
    # getppid() always returns 0 here; but the pipe is closed if the parent has died.
    if select.select([lifeline], [], [], 0)[0]:
        return 1
    # /proc is optional: a container that hides parts of /proc forbids mounting it.
    with suppress(OSError):
        call_libc("mount", b"proc", b"/proc", b"proc", MS_NOSUID | MS_NODEV | MS_NOEXEC, None)
    return function()


def _run_and_exit(function: Callable[[], int]) -> NoReturn:
    """End this forked process with the function's exit code, and never return into the caller's code."""
    code = 1
    try:
        code = function()
    except SystemExit as stop:
        code = stop.code if isinstance(stop.code, int) else int(stop.code is not None)
    except BaseException:  # the caller's code must not run twice
        sys.excepthook(*sys.exc_info())
    finally:
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(code)


def _wait_for_child(child: int) -> int:
    """Wait for the child, even through Ctrl-C. Return its exit code, or 128 plus the number of the signal that ended it."""
    while True:
        try:
            code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        except KeyboardInterrupt:
            continue
        return code if code >= 0 else 128 - code


def mount_memory(directory: Path) -> None:
    """Mount an empty file system in memory on a directory, only in this mount namespace: it disappears with its content.
    Raises OSError without CAP_SYS_ADMIN: call `isolate` or `run_isolated` before."""
    call_libc("mount", b"tmpfs", os.fsencode(directory), b"tmpfs", MS_NOSUID | MS_NODEV, b"mode=0700")


def limit_memory(directory: Path, size_bytes: int) -> None:
    """Limit the size of a file system made by `mount_memory`; 0 removes the limit. Raises OSError if it contains more
    already."""
    call_libc(
        "mount", b"none", os.fsencode(directory), None, MS_REMOUNT | MS_NOSUID | MS_NODEV, f"size={size_bytes}".encode()
    )


def mount_overlay(target: Path, layers: Sequence[Path], disk: Path, scratch: Path) -> None:
    """Mount these layers as one tree, the first on top; changes are written to `disk`
    (Documentation/filesystems/overlayfs.rst). `scratch` is an empty directory beside `disk` for the kernel. Raises
    OSError."""
    lower_directories = ":".join(map(str, layers))
    call_libc(
        "mount",
        b"overlay",
        os.fsencode(target),
        b"overlay",
        0,
        f"lowerdir={lower_directories},upperdir={disk},workdir={scratch}".encode(),
    )


def describe_missing_namespaces() -> str:
    """Say why this machine cannot create namespaces, as the end of a sentence, or return "" if it can. Trying takes a few
    milliseconds."""
    if sys.platform != "linux":
        return f"{sys.platform} has no network namespaces"
    try:
        run_isolated(lambda: 0)
    except OSError as error:
        return f"this system forbids user namespaces ({error.strerror})"
    return ""


class NetworkNamespace:
    """A network namespace, held by an open file descriptor: it exists as long as that, a process or a socket in it."""

    def __init__(self, descriptor: int) -> None:
        """Take ownership of an open descriptor of a network namespace."""
        self._descriptor = descriptor

    @classmethod
    def create(cls) -> Self:
        """Create an empty network namespace, whose loopback interface is down. This thread stays in its own. Raises OSError
        without CAP_SYS_ADMIN: call `isolate` or `run_isolated` before."""
        with cls.current() as original:
            call_libc("unshare", CLONE_NEWNET)
            try:
                return cls.current()
            finally:
                call_libc("setns", original.fileno(), CLONE_NEWNET)

    @classmethod
    def current(cls) -> Self:
        return cls(os.open(OWN_NETWORK, os.O_RDONLY | os.O_CLOEXEC))

    def fileno(self) -> int:
        return self._descriptor

    @contextmanager
    def enter(self) -> Iterator[None]:
        """Move this thread into the namespace for the block, so that new sockets, processes and threads belong to it."""
        with NetworkNamespace.current() as original:
            call_libc("setns", self._descriptor, CLONE_NEWNET)
            try:
                yield
            finally:
                call_libc("setns", original.fileno(), CLONE_NEWNET)

    def close(self) -> None:
        """Close the descriptor. Can be repeated."""
        if self._descriptor >= 0:
            os.close(self._descriptor)
            self._descriptor = -1

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.close()
