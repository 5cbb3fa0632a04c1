"""Services are stopped, started and restarted by hand, on Pis with a real systemd."""

from tests.machines.support.service_lab import services


@services()
def test_what_is_stopped_by_hand_stays_stopped_wherever_its_address_goes(stage):
    held, (first, second) = stage.until_it_runs(), stage.others()
    stage.moves_service("restarted", lambda: stage.request(held, do="restart-service", service="writer"), on=held)
    stage.request(second, do="stop-service", service="writer")  # any node can be told
    stage.until(lambda: not stage.runs_on, "it has ended")
    stage.pi(held).run("systemctl", "start", "writer", check=False)
    stage.request(held, do="move", address="web", to=first)
    stage.until(lambda: stage.holder == first, "its address goes on without it")
    stage.world.cut(first)
    stage.until(lambda: stage.holder not in ("", first), "it outlives a power cut", 25.0)
    stage.world.plug(first)
    stage.all_well()
    stage.request(stage.awaited_holder(), do="move", address="web", to=first)
    stage.until(lambda: stage.holder == first, "its address is where nobody remembers the order")
    stage.go_on(1.5)
    for name in (held, first, second):
        assert stage.shown_unit(name, "writer") != "active", name
    stage.request(second, do="start-service", service="writer")
    stage.until_it_runs(on=first)
