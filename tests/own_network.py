"""A network of the tests' own. It has this machine's loopback and nothing else, so no test can reach what is on the network
around it, whatever the verbs look for that it starts.

The first process of a run enters it, and all others inherit it. What has to be fetched from a package index goes through
`outside`.
"""

import os
from contextlib import ExitStack, contextmanager

from picluster.core.system.network.links import Links
from picluster.core.system.network.namespaces import CLONE_NEWNET, CLONE_NEWUSER, NetworkNamespace, _write_id_maps, call_libc
from tests.surroundings import proxied

OUTSIDE = "PICLUSTER_TESTS_OUTSIDE"
"""The path of the network in which the run was started, for the processes that inherit the other one."""


def leave_network():
    """Move this process, which must have a single thread, into its own empty network, without changing its user.

    Raises OSError if the system forbids it.
    """
    uid = os.getuid()
    gid = os.getgid()
    call_libc("unshare", CLONE_NEWNET | (CLONE_NEWUSER if uid else 0))
    if uid:
        _write_id_maps(uid, gid, uid, gid)


def enter():
    """Where the system forbids namespaces, the tests run in the network that there is."""
    if OUTSIDE in os.environ:
        return
    try:
        home = NetworkNamespace.current()
        leave_network()
    except OSError:
        return
    with Links() as links:
        links.up("lo")
    # It lives as long as this process, whose descriptor is never closed.
    os.environ[OUTSIDE] = f"/proc/{os.getpid()}/fd/{os.dup(home.fileno())}"


@contextmanager
def outside():
    """Within the block this thread is in the network in which the run was started: for fetching packages."""
    with proxied(), ExitStack() as stack:
        if OUTSIDE in os.environ:
            home = stack.enter_context(NetworkNamespace(os.open(os.environ[OUTSIDE], os.O_RDONLY | os.O_CLOEXEC)))
            stack.enter_context(home.enter())
        yield
