"""Each container that starts changes links and addresses, and each reading lists those of all containers."""

import asyncio

from picluster.discovery.system.mdns import SessionSupervisor


class VirtualLoop(asyncio.SelectorEventLoop):
    now_s = 0.0

    def time(self):
        self.now_s += 0.0005
        return self.now_s


def test_changes_of_containers_cause_few_readings_and_hide_no_new_address():
    supervisor, readings, interfaces = SessionSupervisor(None, (), tuple, None), [], []
    supervisor._read_interfaces = lambda: readings.append(1) or tuple(interfaces)

    async def start_containers():
        clock = asyncio.get_running_loop().time
        waiting = asyncio.create_task(supervisor._wait_for_change((), None))
        while not waiting.done():
            interfaces[:] = ["eth0"] if clock() > 10 else []
            supervisor._wake.set()
            await asyncio.sleep(0)
        return clock()

    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        assert 10 < runner.run(start_containers()) < 11.2
    assert len(readings) <= 15
