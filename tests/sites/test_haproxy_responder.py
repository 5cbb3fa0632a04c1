"""The end of the server that answers HAProxy. `test_companion.py` has its answers."""

import gc
import socket
import sys
import threading
from contextlib import ExitStack
from queue import SimpleQueue

from picluster.sites.system.haproxy_responder import serve


def test_a_check_that_arrives_with_the_end_leaves_no_traceback(monkeypatch, caplog):
    """asyncio fails on a connection that it has accepted just before its server closes."""
    ignored, over, waiters = [], threading.Event(), SimpleQueue()
    gc.collect()
    monkeypatch.setattr(sys, "unraisablehook", ignored.append)
    listener = socket.create_server(("127.0.0.1", 0))

    def wait_for_end():
        waiters.put(threading.current_thread())
        over.wait()

    with ExitStack() as clients:

        def connect():
            return clients.enter_context(socket.create_connection(listener.getsockname()))

        def end_and_connect(_service):
            if not over.is_set():
                over.set()
                waiters.get().join()
                connect().sendall(b"photos\n")
            return "up"

        first = connect()
        first.sendall(b"photos\n")
        serve(listener, end_and_connect, None, bytes, wait_for_end)
        assert first.recv(9) == b"up\n"
    gc.collect()
    assert (ignored, caplog.records) == ([], [])
