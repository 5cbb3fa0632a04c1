"""The usage of services, from the kernel's files to the agent's report."""

import json
import os
import subprocess
import sys
from contextlib import ExitStack

import pytest

from picluster.agent import requests
from picluster.agent.hosting.local_data import MEMORY_KEPT_NS, USAGE_KEPT_NS, LocalData
from picluster.core.model.messages import DataReports
from picluster.core.model.services import RunMode, Service
from picluster.core.requests import read_request
from picluster.core.system.request_socket import LONGEST_REQUEST
from picluster.lab.booted.control_groups import ControlGroup, find_control_group_obstacle
from picluster.services.system.memory_watch import Hierarchies, Usage, UsageMeter, build_usage_requests, find_hierarchies
from tests.support.tables import cases

S = 1_000_000_000
SLICE, UNIT = "picluster.slice/picluster-news_db.slice", "system.slice/news-db.service"
UNITS = {"news-db": "news-db.service", "absent": "absent.service"}
MEMORY_2 = "anon 90000000\nfile 700000000\nshmem 30000000\n"
MEMORY_1 = "cache 0\nrss 0\nshmem 0\ntotal_cache 700000000\ntotal_rss 90000000\ntotal_rss_huge 0\ntotal_shmem 30000000\n"
CPU_2, CPU_1 = "usage_usec {s}000000\nuser_usec 1\n", "{s}000000000\n"
VERSION_1 = "4:memory:/\n3:cpu,cpuacct:/\n1:name=systemd:/init.scope\n"


def write(root, files, **values):
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text.format(**values))


def make_meter(root, groups, mounts):
    write(root, {"1/cgroup": groups} | {f"{mount}/cgroup.procs": "" for mount in mounts})
    return UsageMeter(find_hierarchies(root, root / "1"), str(root))


@cases(
    "groups, mounts, files",
    {
        "version 2": ("0::/init.scope\n", ["."], {f"{SLICE}/memory.stat": MEMORY_2, f"{SLICE}/cpu.stat": CPU_2}),
        "it runs everywhere": ("0::/init.scope\n", ["."], {f"{UNIT}/memory.stat": MEMORY_2, f"{UNIT}/cpu.stat": CPU_2}),
        "in a container": (
            "4:memory:/\n0::/box/init.scope\n",
            ["."],
            {f"box/{SLICE}/memory.stat": MEMORY_2, f"box/{SLICE}/cpu.stat": CPU_2},
        ),
        "both versions": (
            f"{VERSION_1}0::/init.scope\n",
            ["unified", "memory", "cpuacct", "systemd"],
            {f"memory/{SLICE}/memory.stat": MEMORY_1, f"unified/{SLICE}/cpu.stat": CPU_2},
        ),
        "version 1": (
            VERSION_1,
            ["memory", "cpuacct", "systemd"],
            {
                f"memory/{SLICE}/memory.stat": MEMORY_1,
                f"cpuacct/{SLICE}/cpu.stat": "nr_periods 0\n",
                f"cpuacct/{SLICE}/cpuacct.usage": CPU_1,
            },
        ),
        "no memory controller": (
            "0::/init.scope\n",
            ["."],
            {
                f"{SLICE}/cpu.stat": CPU_2,
                f"{SLICE}/cgroup.procs": "7\n8\n",
                "7/statm": f"999999 {120_000_000 // os.sysconf('SC_PAGE_SIZE') + 5_000} 5000 1 0 1 0\n",
            },
        ),
    },
)
def test_usage_is_read_from_each_layout(tmp_path, groups, mounts, files):
    write(tmp_path, files, s=50)
    meter = make_meter(tmp_path, groups, mounts)
    assert meter.measure(S, UNITS) == {"news-db": Usage(120, None)}
    write(tmp_path, files, s=56)
    assert meter.measure(5 * S, UNITS) == {"news-db": Usage(120, 150.0)}
    write(tmp_path, files, s=1)
    assert meter.measure(9 * S, UNITS) == {"news-db": Usage(120, None)}, "its group is new"


def test_a_stopped_service_has_no_usage_although_its_slice_owns_files(tmp_path):
    write(tmp_path, {f"{SLICE}/memory.stat": "anon 0\nfile 7000000\nshmem 3000000\n", f"{SLICE}/cpu.stat": CPU_2}, s=1)
    assert make_meter(tmp_path, "0::/\n", ["."]).measure(S, UNITS) == {}


@pytest.mark.needs("root")
def test_a_real_process_is_measured_in_this_machine_s_groups():
    if obstacle := find_control_group_obstacle():
        pytest.skip(obstacle)
    program = (
        "import sys, time; input(); held = b'x' * 60_000_000; print(flush=True); input()\n"
        "until = time.process_time() + 0.2\nwhile time.process_time() < until: pass\nprint(flush=True); input()"
    )
    with ExitStack() as cleanup:
        group = ControlGroup(f"usage-{os.getpid()}")
        cleanup.callback(group.remove)
        cleanup.callback(group.remove_subgroups)
        child = cleanup.enter_context(
            subprocess.Popen([sys.executable, "-c", program], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
        )
        cleanup.callback(child.kill)
        tops = Hierarchies(group.path, group.path, group.find_directory_with("memory.usage_in_bytes") or group.path)
        for top in set(tops):
            (top / SLICE).mkdir(parents=True)
            (top / SLICE / "cgroup.procs").write_text(str(child.pid))
        meter = UsageMeter(tops)
        for now_ns in (S, 2 * S):
            child.stdin.write(b"\n")
            child.stdout.readline()
            usage = meter.measure(now_ns, UNITS)["news-db"]
    assert 60 <= usage.memory_mb < 90
    assert 15 <= usage.cpu_percent < 40, "0.2 s in a second"


def test_the_usage_of_many_services_reaches_the_agent_until_it_is_old():
    usages = {f"{number:063}": Usage(12_345, 399.9 if number else None) for number in range(100)}
    services = [Service(name, f"{name}.service", RunMode.ONCE) for name in usages]
    data = LocalData()
    for fields in build_usage_requests(1_024, usages):
        assert len(json.dumps(fields)) < LONGEST_REQUEST
        use = read_request(fields, requests.KINDS)
        data.receive_memory(0, use.free_mb, use.used_mb, use.cpu_permille)
    assert {one.service: (one.memory_mb, one.cpu_percent) for one in data.build_reports(0, services).reports} == usages
    assert data.build_reports(USAGE_KEPT_NS, services) == DataReports(free_memory_mb=1_024)
    assert data.build_reports(MEMORY_KEPT_NS, services) == DataReports()


def test_free_memory_is_reported_while_nothing_runs():
    assert [fields["free_mb"] for fields in build_usage_requests(7, {})] == ["7"]
