"""Ports at a container's own address, its check from inside, shares, and a network that two containers use."""

import json
import os
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from picluster.errors import InventoryError
from picluster.inventory import load
from picluster.inventory.loader import list_inventory_warnings
from tests.apps.compose.folder import HOME
from tests.podman import ONE_HIERARCHY, arguments_of, input_of, own_podman, settings_of, unit_of, words
from tests.support.step_script import StepScript

APP = '[services.app]\nimage = "app:1"\naddress = "web"\n'


def at(name, number, *lines):
    address = f'[addresses.{name}]\naddress = "192.168.1.{number}"\n'
    return f'{address}[services.{name}]\nimage = "app:1"\naddress = "{name}"\n' + "".join(f"{line}\n" for line in lines)


def test_two_containers_have_one_port_at_their_own_addresses():
    own = ('ports = ["3000:80"]', 'ports_at = "address"')
    text = HOME + at("wiki", 60, *own, 'check = { http = "http://localhost:3000/" }') + at("charts", 61, *own)
    wiki, charts = load(text, "home.toml").services
    assert (wiki.check.at, charts.port_check.at) == ("192.168.1.60", "192.168.1.61")
    with pytest.raises(InventoryError, match=r'add ports_at = "address" to \[services.old\]'):
        load(text + at("old", 62, 'ports = ["3000"]'), "home.toml")


def test_the_reverse_proxy_leaves_port_80_of_another_address_alone():
    site = '[addresses.web]\naddress = "192.168.1.200"\n[sites."news.home"]\nservice = "news"\n'
    door = load(HOME + at("news", 60, 'ports = ["80:8080"]', 'ports_at = "address"') + site, "home.toml").services[-1]
    binds = [line.split()[1] for _, text in door.made_files for line in text.splitlines() if line.startswith("    bind ")]
    assert binds == ["192.168.1.200:80,127.0.0.1:80", ":443"]


DOOR = """
import socket, subprocess, sys
with socket.create_server(("", 80)):
    waiting = subprocess.Popen(sys.argv[1:], stdout=subprocess.PIPE)
    assert waiting.stdout.readline().startswith(b"waiting for port 80")
sys.exit(waiting.wait())
"""


@pytest.mark.needs("root", "unshare")
def test_a_container_waits_until_the_reverse_proxy_has_left_its_port(tmp_path):
    script = StepScript(tmp_path)
    script.stand_in("podman")
    unit = script.redirect(unit_of(f'{APP}ports = ["80"]\nports_at = "address"', "id")).replace("/usr/bin/podman", "podman")
    command = ["unshare", "--net", sys.executable, "-c", DOOR, *words(unit, "ExecStart")]
    subprocess.run(command, input=input_of(unit), text=True, check=True, timeout=100)


def test_a_service_without_data_has_its_ports_only_where_its_address_can_go():
    volumes = '[volumes.db]\nnodes = ["pi1"]\n[volumes.other]\nnodes = ["pi2"]\n'
    database = '[services.db]\nimage = "db:1"\naddress = "app"\nvolumes = ["db:/data"]\n'
    other = at("other", 61, 'ports = ["8080"]', 'volumes = ["other:/data"]')
    assert len(load(HOME + at("app", 60, 'ports = ["8080"]') + database + other + volumes, "home.toml").services) == 3


def test_a_fixed_address_has_a_fixed_mac_address():
    assert "--mac-address=02:70:0a:58:80:11" in arguments_of(unit_of(f'{APP}options = ["--ip=10.88.128.17"]', "id"))


def test_a_container_in_the_network_of_another_never_runs_without_it():
    tunnel = APP.replace("services.app", "services.tunnel")
    unit = unit_of(f'{tunnel}{APP}network = "container:tunnel"', "id")
    assert "BindsTo=container-tunnel.service" in unit.splitlines()
    assert [word for word in arguments_of(unit) if word.startswith(("--net", "--host"))] == ["--network=container:tunnel"]
    with pytest.raises(InventoryError, match='"tunnel" is not a container that moves with app'):
        unit_of(f'{APP}network = "container:tunnel"', "id")


@pytest.mark.parametrize(
    ("line", "said"),
    [
        ('options = ["--memory=512"]', "512 bytes"),
        ('options = ["--memory 512m"]', '"--memory=512m"'),
        ('ready = ["pg_isready -q"]', "no program"),
    ],
)
def test_words_that_podman_would_misread_get_a_warning(line, said):
    [warning] = list_inventory_warnings(HOME + at("app", 60, line), "home.toml")
    assert said in str(warning)


def test_a_container_has_its_share_mounted_first():
    unit = unit_of(f'{APP}shares = ["/mnt/my-nas/TV Shows"]', "id").splitlines()
    assert r"Wants=mnt.mount mnt-my\x2dnas.mount mnt-my\x2dnas-TV\x20Shows.mount" in unit


@pytest.mark.needs("unshare")  # util-linux, which has findmnt
@pytest.mark.parametrize(("path", "code"), [("/proc/sys", 0), ("/etc", 1), ("/no such share", 1), ("/dev/shm", 1)])  # noqa: S108
def test_a_container_starts_only_if_its_share_is_mounted(path, code, tmp_path):
    script = StepScript(tmp_path)
    script.stand_in("podman")
    unit = script.redirect(unit_of(f'{APP}shares = ["{path}"]', "id")).replace("/usr/bin/podman", "podman")
    settings = json.dumps(json.loads(input_of(unit)) | {"layer": None})  # only root could mount it
    done = subprocess.run(words(unit, "ExecStart"), input=settings, capture_output=True, text=True, check=False, timeout=60)
    assert (done.returncode, path in done.stdout, bool(script.take_calls())) == (code, bool(code), not code), done.stderr


def test_a_new_check_inside_fails_only_once_the_unit_runs_it(tmp_path):
    text, unit = f"{APP}check = {{ inside = ['true'] }}", tmp_path / "unit"
    check = load(HOME + '[addresses.web]\naddress = "192.168.1.9"\n' + text, "home.toml").services[0].check.target
    for installed, code in ((APP, 0), (text, 1)):
        unit.write_text(unit_of(installed, "id"))
        done = subprocess.run([*check[:-2], unit, tmp_path / "health"], capture_output=True, check=False, timeout=60)
        assert done.returncode == code


@pytest.mark.slow
@pytest.mark.needs("root", "podman", "crun", "unshare", "/var/lib/dpkg/info/busybox-static.list")
def test_a_check_inside_runs_as_the_container_does_and_its_result_needs_no_privileges(tmp_path):
    script = 'test "$WORD $PWD $(/busybox id -u)" = "hello /data 1234" && /busybox cat well'
    text = f"{APP}check = {{ inside = ['/busybox', 'sh', '-c', '{script}'], every_s = 1, timeout_s = 60 }}"
    file = tmp_path / "health"
    settings = settings_of(unit_of(text, "id"))
    watch = (str(file), settings.health_every_s, settings.health_timeout_s, settings.health)
    check = [
        *load(HOME + '[addresses.web]\naddress = "192.168.1.9"\n' + text, "home.toml").services[0].check.target[:-1],
        file,
    ]
    with tempfile.TemporaryDirectory() as place, own_podman(Path(place)) as podman:
        options = ("--name=app", "--detach", "--cgroups=disabled", "--network=none", "--log-driver=none")
        podman.run(
            "podman", "run", *options, "--env=WORD=hello", "--workdir=/data", "--user=1234", podman.image(), "sleep", "600"
        )
        command = [*ONE_HIERARCHY, podman.script.write_caller("checks", f"watch_health(int(arguments[0]), *{watch!r})")]
        conmon = podman.run("podman", "inspect", "--format={{.State.ConmonPid}}", "app").strip()
        with subprocess.Popen(
            [*command, conmon], env=podman.environment, stdout=subprocess.PIPE, text=True, start_new_session=True
        ) as loop:
            try:
                assert loop.stdout.readline().startswith("not healthy: cat: can't open 'well'")
                assert subprocess.run(check, capture_output=True, check=False).returncode == 1
                podman.run("podman", "exec", "app", "/busybox", "touch", "well")
                until_passed = ["sh", "-c", 'until "$@"; do sleep 0.1; done', "-", *check]
                subprocess.run(until_passed, capture_output=True, check=True, timeout=120)
                podman.run("podman", "exec", "app", "/busybox", "rm", "well")
                assert loop.stdout.readline().startswith("not healthy")
                assert subprocess.run(check, capture_output=True, check=False).returncode == 1
            finally:
                os.killpg(loop.pid, signal.SIGKILL)


@pytest.mark.parametrize(("ports_at", "expected"), [("address", "192.168.1.60"), ("node", "")])
def test_a_dns_check_goes_to_the_address_of_its_port(ports_at, expected):
    text = at("names", 60, 'ports = ["53:5353/udp"]', f'ports_at = "{ports_at}"', 'check = { dns = "router.lan" }')
    assert load(HOME + text, "home.toml").services[-1].check.at == expected
