"""The unit of a second copy reaches nothing of the first one."""

from picluster.core.model.containers import Container, Mount, Port, Volume
from picluster.core.model.services import Check, CheckKind, RunMode, Service
from picluster.services.containers.install import build_unit
from picluster.services.containers.option_reader import read_options
from picluster.services.rehearsals.copy_settings import copy_service
from picluster.services.rehearsals.copy_units import NAME, adapt_check_to_copy, build_unit_copy, confine_unit
from tests.podman import arguments_of

HOME = Volume("home", "/srv/home", ("pi1",))


def test_a_container_gets_the_restored_data_and_nothing_else_of_the_node():
    mounts = (Mount("/srv/home", "/config"), Mount("/media", "/media"), Mount("/run/dbus", "/run/dbus"))
    options = ("--cap-add=NET_ADMIN", "--ip=10.88.0.9", "--privileged", "--device=/dev/video0", "--network-alias=db")
    container = read_options(Container("registry/home:1", mounts=mounts), options)
    service = Service("home", "container-home.service", RunMode.ONCE, "web", devices=("/dev/ttyUSB0",),
        ports=(Port(80, 8123),), volumes=(HOME,), container=container)  # fmt: skip
    copy = copy_service(service, NAME, "/spare", {"/media": Mount("/media", "/media", read_only=True)})
    text = confine_unit(build_unit(copy, copy.container, "abc")).format()
    run = " ".join(arguments_of(text))
    assert "--volume=/spare/srv/home:/config " in run
    assert "--volume=/media:/media:ro " in run
    assert f"--name={NAME} " in run
    assert "--network=host " in run
    assert "--cap-add=NET_ADMIN " in run
    for word in ("/dev/", "dbus", "--ip", "--privileged", "--publish", "--network-alias"):
        assert word not in run
    assert "PrivateNetwork=yes" in text
    assert text.rindex("Restart=no") > text.rindex("Restart=always")


def test_a_unit_writes_to_a_system_that_is_forgotten():
    begin = "[Unit]\nRequires=other.service\n[Service]\nExecStart=/bin/home --name=%n\n"
    unit = f"{begin}RuntimeDirectory=home\n[Install]\nAlias=x\n"
    service = Service("home", "home.service", RunMode.ONCE, "web", volumes=(HOME,))
    shown = {"User": "anna", "Group": "", "RuntimeDirectory": "home"}
    text = build_unit_copy([unit, "[Service]\nUser=anna\n"], service, shown, "/run/root", "/spare").format()
    assert "ExecStart=/bin/home --name=home.service\n" in text
    assert "BindPaths=\nBindPaths=/spare/srv/home:/srv/home\n" in text
    assert "RootDirectory=/run/root\n" in text
    assert "other.service" not in text
    assert "Alias" not in text
    assert text.rindex("RuntimeDirectory=\n") > text.rindex("RuntimeDirectory=home")
    assert "make-folders anna: /run/home" in text


def test_checks_ask_the_ports_of_the_container():
    service = Service("home", "home.service", RunMode.ONCE, "web", ports=(Port(80, 8123), Port(5432, 5432)))
    assert adapt_check_to_copy(Check(CheckKind.HTTP, ("http://localhost/api?x=1",)), service).target == (
        "http://127.0.0.1:8123/api?x=1",
    )
    assert adapt_check_to_copy(Check(CheckKind.TCP, ("80",)), service).target == ("8123",)
    assert adapt_check_to_copy(Check(CheckKind.TCP, ("99",)), service).target == ("99",)


def test_a_check_inside_reads_the_result_of_the_copy():
    check = Check(CheckKind.COMMAND, ("ask", "/run/picluster-health.home"))
    service = Service("home", "home.service", RunMode.ONCE, "web", container=Container("home", health=("true",)))
    assert adapt_check_to_copy(check, service, "copy").target[-1] == "/run/picluster-health.copy"
    assert adapt_check_to_copy(check, Service("home", "home.service", RunMode.ONCE, "web")) == check
