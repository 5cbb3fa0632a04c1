"""Files and secrets that services bring are read before any node is asked, and whatever is wrong is told at once."""

from __future__ import annotations

from pathlib import Path

import pytest

from picluster.errors import InventoryError
from picluster.inventory import load
from picluster.provision.secrets import Secrets
from picluster.services.install.service_files import ServiceFiles, read_service_files

HEAD = """
[cluster]
name = "home"
[addresses.web]
address = "192.168.1.200"
[nodes.pi1]
[nodes.pi2]
[nodes.pi3]
"""
SERVICE = """
[services.{name}]
unit = "{name}.service"
address = "web"
{more}
"""


class Prompts:
    def __init__(self, directory: Path) -> None:
        self.path = directory / "home.toml"
        self.secrets = Secrets(directory / "home.secrets")
        self.secrets.directory.mkdir(mode=0o700)

    def put(self, name: str, text: str = "text\n", mode: int = 0o600) -> Path:
        place = self.path.parent / name
        place.parent.mkdir(exist_ok=True)
        place.write_text(text)
        place.chmod(mode)
        return place

    def read(self, **services: str) -> ServiceFiles:
        text = HEAD + "".join(SERVICE.format(name=name, more=more) for name, more in services.items())
        return read_service_files(load(text, "home.toml"), self.path, self.secrets)

    def mistakes(self, **services: str) -> list[str]:
        with pytest.raises(InventoryError) as caught:
            self.read(**services)
        return [f"{one.key}: {one.wrong}".replace(f"{self.path.parent}/", "") for one in caught.value.mistakes]


@pytest.fixture
def prompts(tmp_path: Path) -> Prompts:
    return Prompts(tmp_path)


def test_files_and_secrets_are_read(prompts: Prompts) -> None:
    prompts.put("app/run", "#!/bin/sh\n", 0o700)
    prompts.put("app/conf", "x = 1\n")
    prompts.put("home.secrets/app-password", "only-for-app\n")
    found = prompts.read(
        app='files = { "/usr/local/bin/app" = "app/run", "/etc/app.conf" = "app/conf" }\n'
        'secrets = { "/etc/app.password" = "app-password" }'
    )
    assert {name: (file.content, file.mode) for name, file in found.files.items()} == {
        "app/run": (b"#!/bin/sh\n", 0o755),
        "app/conf": (b"x = 1\n", 0o644),
    }
    assert found.secrets == {"app-password": b"only-for-app\n"}


def test_all_that_is_missing_is_told_together(prompts: Prompts) -> None:
    (prompts.path.parent / "folder").mkdir()
    prompts.put("large", "x" * 70_000)
    files = ", ".join(f'"/etc/{name}" = "{name}"' for name in ("missing", "folder", "large"))
    assert prompts.mistakes(app=f'files = {{ {files} }}\nsecrets = {{ "/etc/password" = "password" }}') == [
        "services.app.files: missing cannot be read: No such file or directory",
        "services.app.files: folder is not a regular file",
        "services.app.files: large is 68 KiB, but the limit is 64 KiB",
        "services.app.secrets: home.secrets/password cannot be read: No such file or directory",
    ]


def test_secrets_that_others_may_read_are_refused(prompts: Prompts) -> None:
    prompts.put("home.secrets/password", mode=0o644)
    assert prompts.mistakes(app='secrets = { "/etc/password" = "password" }') == [
        "services.app.secrets: home.secrets/password is readable by other users"
    ]


@pytest.mark.parametrize("name", ["cluster.key", "controller", "known_hosts"])
def test_the_keys_of_the_cluster_are_for_no_service(prompts: Prompts, name: str) -> None:
    prompts.put(f"home.secrets/{name}")
    [said] = prompts.mistakes(app=f'secrets = {{ "/etc/key" = "{name}" }}')
    assert said == f"services.app.secrets: {name} is one of picluster's own secrets"


@pytest.mark.parametrize(
    "path",
    [
        "/etc/picluster/cluster.toml",
        "/etc/systemd/system/picluster.service",
        "/etc/systemd/system/app.service.d/picluster.conf",
    ],
)
def test_what_picluster_writes_itself_is_not_overwritten(prompts: Prompts, path: str) -> None:
    prompts.put("file")
    assert prompts.mistakes(app=f'files = {{ "{path}" = "file" }}') == [f"services.app: {path} belongs to picluster itself"]


def test_two_services_may_share_a_file_and_not_a_path(prompts: Prompts) -> None:
    for name in ("one", "two"):
        prompts.put(name)
    both = dict.fromkeys(("app", "web"), 'files = { "/etc/shared" = "one" }')
    assert list(prompts.read(**both).files) == ["one"]
    assert prompts.mistakes(**{**both, "web": 'files = { "/etc/shared" = "two" }'}) == [
        "services.web: /etc/shared is already used for a different file by the service app"
    ]


def test_containers_may_have_different_files_at_one_path(prompts: Prompts) -> None:
    text = HEAD
    for name in ("one", "two"):
        prompts.put(name)
        text += f'[services.{name}]\nimage = "nginx"\naddress = "web"\nfiles = {{ "/etc/nginx.conf" = "{name}" }}\n'
    assert list(read_service_files(load(text, "home.toml"), prompts.path, prompts.secrets).files) == ["one", "two"]
