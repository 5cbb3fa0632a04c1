"""A start that fails because another program has a port says so, and nothing advises a fresh layer."""

import socket

import pytest

from picluster.core.conditions.reasons import Code, make_reason, parse_reasons
from picluster.core.conditions.services import choose_fix
from picluster.core.model.service_notes import note_path, port_note_name
from picluster.provision.versions import STAMPS, Version, VersionPorts, stamp_name
from picluster.runtime.places import CONTAINER_MARK
from tests.services.health.test_failed_starts import CRASHING
from tests.support.step_script import StepScript


@pytest.mark.parametrize("network", ["bridge", "host"])
def test_the_port_is_named_for_as_long_as_it_is_taken(tmp_path, network):
    (script := StepScript(tmp_path)).stand_in("podman")

    def fail():
        script.write(CONTAINER_MARK.format("web")[1:])
        assert script.run_command("clean-up", "web", settings=settings).returncode == 0
        note = tmp_path / note_path(port_note_name("web"))[1:]
        return parse_reasons(note.read_text()) if note.exists() else ()

    with socket.create_server(("127.0.0.1", 0)) as other:
        port = other.getsockname()[1]
        settings = {"networks": ["host"]} if network == "host" else {"ports": [[port, 80, 1, "tcp", "127.0.0.1"]]}
        script.write(f"{STAMPS[1:]}/{stamp_name('web')}", Version(ports=(VersionPorts("web", (port,)),)).to_stamp_text())
        assert fail() == (make_reason(Code.PORT_TAKEN, f"{port}/tcp"),)
    assert fail() == ()


@pytest.mark.parametrize("cause", [Code.PORT_TAKEN, Code.RUN_FULL])
def test_a_fault_of_the_pi_is_not_blamed_on_the_layer(cause):
    symptom = make_reason(Code.ENDED, "exited with code 126")
    assert "--force-recreate" in " ".join(choose_fix([symptom], CRASHING))
    assert "--force-recreate" not in " ".join(choose_fix([symptom, make_reason(cause)], CRASHING))
