"""A node that has just booted gets the address of a failed service only when it says that it can run that."""

from picluster.core.model.executor_messages import Leave
from tests.agent.hosting.test_services import fail, holding, requests, well


def test_heartbeats_alone_do_not_draw_the_address_away_from_its_data():
    bench = holding()
    bench.run(10_000)
    for link in bench.agent.messenger.links.values():
        link.well_since_ns = bench.clock.ns  # as after its boot
    bench.run(2_000)
    fail(bench)
    bench.run(50)
    assert not requests(bench, Leave)
    well(*bench.puppets.values())
    bench.run(50)
    assert requests(bench, Leave)
