"""A port that is only reserved, as Podman does it, and one that is served."""

import socket
import time

from picluster.core.model.containers import Port
from picluster.services.system.published_ports import leads_nowhere


def test_a_port_leads_nowhere_once_a_connection_waits_there_in_vain():
    with socket.create_server(("127.0.0.1", 0)) as reserved:
        address = reserved.getsockname()
        assert not leads_nowhere(Port(address[1], 80))
        with socket.create_connection(address):
            time.sleep(1)  # so long all checks share one look at the kernel's tables
            assert leads_nowhere(Port(address[1], 80))
    assert not leads_nowhere(Port(address[1], 80))
