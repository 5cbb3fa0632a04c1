"""Reads the settings of the inventory's folder, and stores what it has applied (`controller.edits.outdated_copies`)."""

from __future__ import annotations

import hmac
import io
import json
import re
import tarfile
import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import asdict

from picluster.controller.edits.outdated_copies import (
    AppliedSettings,
    IfOutdated,
    LocalCopy,
    digest_inventory,
    read_applied_settings,
)
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.core.system.files import create_file, replace_file_without_backup
from picluster.errors import PiclusterError
from picluster.provision.commands.ssh_session import identify_controller
from picluster.provision.node_context import Material
from picluster.provision.secrets import PRIVATE, Secrets
from picluster.services.install.service_files import seed_name
from picluster.sites.certificates.page import SERVED

APPLIED = "applied.json"
RECEIVERS = "notify.json"
DERIVED_SECRETS = re.compile(rf"{SERVED}/.*|sites/.*(?<!\.users\.cfg)")
"""Each copy makes these by itself, such as certificates. The lists of users are the owner's."""


@frozen_dataclass
class LocalFolder:
    secrets: Secrets
    inventory: Inventory
    own_text: bytes
    """The owner's inventory as nodes would get it."""
    material: Material
    get_pinned_images: Callable[[], Mapping[str, str]]
    if_outdated: IfOutdated

    def read(self) -> LocalCopy:
        """Files get digests with a key that no node has, since they may be passwords, and each node stores the record."""
        key = self.secrets.controller_key_path.read_bytes().strip()
        files = {name: hmac.digest(key, content, "sha256").hex()[:16] for name, content in self._list_files()}
        own, asked = (
            {**digest_inventory(text.decode(errors="replace")), **files}
            for text in (self.own_text, self.material.inventory_text)
        )
        run = AppliedSettings(0, identify_controller(), time.strftime("%Y-%m-%d at %H:%M %Z"), asked)
        last = read_applied_settings(self._read_secret(APPLIED).decode(errors="replace"))
        return LocalCopy(last, own, run, self.if_outdated)

    def store(self, applied: AppliedSettings) -> None:
        path = self.secrets.directory / APPLIED
        text = json.dumps(asdict(applied)) + "\n"
        try:
            if path.exists():
                replace_file_without_backup(path, text.encode())
            else:
                create_file(path, text, PRIVATE)
        except OSError as error:
            raise PiclusterError(f"{path} cannot be written: {error.strerror}") from error

    def _list_files(self) -> Iterator[tuple[str, bytes]]:
        files = self.material.service_files
        pinned = self.get_pinned_images()
        yield f"the receivers in {RECEIVERS}", self._read_secret(RECEIVERS)
        for service in self.inventory.services:
            for path, name in service.files:
                if name in files:
                    yield f"the file {path} of {service.name}", files[name].content
            for _, name in service.secrets:
                if name in self.material.service_secrets and not DERIVED_SECRETS.fullmatch(name):
                    yield f"the secret {name}", self.material.service_secrets[name]
            for seed in service.seeds:
                if (archive := files.get(seed_name(seed))) and archive.content:
                    yield f"the files in {seed.volume}/{seed.path}", _read_names_and_contents(archive.content)
            if service.container and service.container.image in pinned:
                yield f"the image {service.container.image}", pinned[service.container.image].encode()

    def _read_secret(self, name: str) -> bytes:
        path = self.secrets.directory / name
        try:
            return path.read_bytes()
        except FileNotFoundError:
            return b""
        except OSError as error:
            raise PiclusterError(f"{path} cannot be read: {error.strerror}") from error


def _read_names_and_contents(packed: bytes) -> bytes:
    """Owners and modes are left out, since they differ between computers."""
    parts = []
    with tarfile.open(fileobj=io.BytesIO(packed)) as archive:
        for entry in archive:
            file = archive.extractfile(entry) if entry.isfile() else None
            parts += [f"{entry.name}\0{entry.linkname}\0{entry.size}\0".encode(errors="surrogateescape")]
            parts += [file.read()] if file else []
    return b"".join(parts)
