"""A port that is only reserved, as Podman does it, and one that is served."""

import itertools
import select
import socket

from picluster.core.model.containers import Port
from picluster.services.system.published_ports import PublishedPorts


def test_a_port_leads_nowhere_once_a_connection_waits_there_in_vain():
    leads_nowhere = PublishedPorts(now_s=itertools.count().__next__).leads_nowhere
    with socket.create_server(("127.0.0.1", 0)) as reserved:
        address = reserved.getsockname()
        assert not leads_nowhere(Port(address[1], 80))
        with socket.create_connection(address):
            assert leads_nowhere(Port(address[1], 80, at="127.0.0.1"))
            assert leads_nowhere(Port(address[1], 80))
    assert not leads_nowhere(Port(address[1], 80))


def test_a_port_that_is_served_is_tried_again_only_when_its_own_queue_has_grown(tmp_path):
    table = tmp_path / "tcp"
    ports = PublishedPorts([table], itertools.count().__next__)
    with socket.create_server(("127.0.0.1", 0)) as container:
        number = container.getsockname()[1]

        def is_tried(own_queue, other_queue):
            queues = {"0100007F": own_queue, "0200007F": other_queue}
            table.write_text("".join(f"\n0: {address}:{number:X} 0:0 0A 0:{length}" for address, length in queues.items()))
            assert not ports.leads_nowhere(Port(number, 80, at="127.0.0.1"))
            if has_client := bool(select.select([container], [], [], 0)[0]):
                container.accept()[0].close()
            return has_client

        assert [is_tried(0, 1), is_tried(1, 1), is_tried(1, 2), is_tried(2, 2)] == [False, True, False, True]
