"""The daemon of the service `certificates`:

python3 -m picluster.sites.acme.daemon.entry
"""

from __future__ import annotations

import json
import os
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

from picluster.agent.system.control import fetch_local_status
from picluster.core.conditions.reasons import encode_reasons
from picluster.core.model.serialization import from_plain
from picluster.core.model.service_notes import note_path
from picluster.core.signal_orders import Order
from picluster.core.system.daemon import Daemon, log
from picluster.core.system.sd_notify import Supervisor
from picluster.errors import CertificateError, PiclusterError
from picluster.sites.acme.daemon.renewer import URGENT_EXCHANGE_S, RenewalView, Renewer, RenewerDependencies
from picluster.sites.acme.rules.history import CertificateHistory
from picluster.sites.acme.rules.notes import is_awaiting_certificate
from picluster.sites.acme.settings import (
    ACME_DIRECTORY,
    PEER_KEY,
    SERVICE,
    SETTINGS_FILE,
    Settings,
    name_credentials_file,
    read_credentials,
)
from picluster.sites.acme.system.certificate_store import CertificateStore, reload_haproxy, write_private_file_atomically
from picluster.sites.acme.system.lego import request_certificate
from picluster.sites.haproxy import CERTIFICATES
from picluster.volumes.system.replication_channel import ReplicationServer, call

STATE_DIRECTORY = Path("/var/lib/picluster-certificates")
AGENT_DIRECTORY = Path("/run/picluster")
RETRY_S = 1.0
ANSWER_TIMEOUT_S = 10.0


def main() -> None:
    """Run the certificate daemon until it is stopped: renew certificates, and answer the other nodes."""
    settings_directory = Path(ACME_DIRECTORY)
    installation_id = _read_installation_id()
    settings = from_plain(Settings, json.loads((settings_directory / SETTINGS_FILE).read_bytes()))
    store = CertificateStore(STATE_DIRECTORY, Path(CERTIFICATES), reload_haproxy)
    renewers = create_renewers(settings, settings_directory, STATE_DIRECTORY, store, partial(_fetch_cluster_view, settings))
    last_note = _publish_note(renewers, None)
    Supervisor().notify_ready()  # not before the note is there, since `up` takes its absence for success
    node = _wait_for_node_name()
    port = next(member.port for member in settings.members if member.name == node)
    daemon = Daemon()

    def renew() -> None:
        """Give each renewer a turn, update the service's note, and restart the daemon if picluster was upgraded."""
        nonlocal last_note
        for renewer in renewers:
            renewer.turn()
            last_note = _publish_note(renewers, last_note)
        if _read_installation_id() not in (installation_id, None):
            daemon.stop(Order.RELOAD)

    def answer_and_renew(message: dict[str, Any], data: Iterator[bytes]) -> dict[str, Any]:
        """Return the reply to another node's message, and schedule a turn of the renewers."""
        reply = answer_peer(renewers, message, data)
        daemon.call_soon(renewal_job)  # the message may have brought a certificate
        return reply

    renewal_job = daemon.create_job(renew)
    server = ReplicationServer(port, settings_directory / PEER_KEY, answer_and_renew)
    daemon.call_every(URGENT_EXCHANGE_S / 2, renewal_job)
    order = daemon.run()
    server.close()
    if order is Order.RELOAD:
        os.execv(sys.executable, sys.orig_argv)  # noqa: S606  restarts this daemon after an upgrade of picluster


def create_renewers(
    settings: Settings,
    settings_directory: Path,
    state_directory: Path,
    store: CertificateStore,
    view: Callable[[], RenewalView],
    wall_s: Callable[[], float] = time.time,
    monotonic_s: Callable[[], float] = time.monotonic,
) -> list[Renewer]:
    """Create a renewer for each public domain, and remove the served certificates of all other domains.

    `settings_directory` holds the credentials and the nodes' key. Raises OSError and PiclusterError. lego keeps its files
    below `state_directory`. The renewers call `view` for the agent's view of the cluster, and use `wall_s` and `monotonic_s`
    as their clocks.
    """
    dependencies = RenewerDependencies(
        view,
        lambda peer, message: call(
            peer, settings_directory / PEER_KEY, message, answer_s=ANSWER_TIMEOUT_S, error=CertificateError
        ),
        partial(request_certificate, state_directory / "lego", log),
        store.keep,
        wall_s,
        monotonic_s,
        log,
    )
    with suppress(OSError):  # `CertificateStore.keep` meets the same fault, and reports it
        store.serve_only([domain.name for domain in settings.domains])
    renewers = []
    for domain in settings.domains:
        file = settings_directory / name_credentials_file(domain.name)
        renewers.append(
            Renewer(domain, read_credentials(file.read_bytes(), str(file)), _load_history(store, domain.name), dependencies)
        )
    return renewers


def answer_peer(renewers: Sequence[Renewer], message: dict[str, Any], _data: Iterator[bytes]) -> dict[str, Any]:
    """Pass another node's message to the renewer of its domain, and return the reply.

    The reply for an unknown domain is an empty history. Raises CertificateError if the message is malformed.
    """
    for renewer in renewers:
        if renewer.domain.name == message.get("domain"):
            with suppress(LookupError, TypeError, ValueError):
                return renewer.answer(message)
            raise CertificateError("it cannot read the request")
    # `picluster up` has not brought the domain here yet.
    return {"history": {}}


def _load_history(store: CertificateStore, domain: str) -> CertificateHistory:
    """Return the stored history of a domain. If it is unreadable, log that and return an empty history."""
    try:
        return store.read_history(domain)
    except (OSError, TypeError, ValueError):
        log(f"the stored history of {domain} cannot be read; using the other nodes' history instead")
        return CertificateHistory()


def _fetch_cluster_view(settings: Settings) -> RenewalView:
    """Ask the local agent which other members are alive, and whether this node holds the reverse proxy's address."""
    status = fetch_local_status(AGENT_DIRECTORY)
    ports = {member.name: member.port for member in settings.members if member.name != status.node}
    live_nodes = (
        node for node in status.cluster.nodes if node.name in ports and node.endpoint and node.uptime_s is not None
    )
    peers = tuple((node.endpoint.rpartition(":")[0].strip("[]"), ports[node.name]) for node in live_nodes)
    holder = next((floating.holder for floating in status.cluster.addresses if floating.name == settings.address), None)
    return RenewalView(status.node, holder == status.node, peers)


def _wait_for_node_name() -> str:
    """Return the name of this node, waiting for the local agent, which may start later than this daemon."""
    while True:
        with suppress(PiclusterError):
            return fetch_local_status(AGENT_DIRECTORY).node
        time.sleep(RETRY_S)


def _publish_note(renewers: Sequence[Renewer], last_note: str | None) -> str:
    """Return the renewers' most important note, and write it for the executor if it differs from `last_note`."""
    note = encode_reasons(
        min(filter(None, (renewer.note for renewer in renewers)), key=is_awaiting_certificate, default=None)
    )
    if note != last_note:
        write_private_file_atomically(Path(note_path(SERVICE)), note)
    return note


def _read_installation_id() -> int | None:
    """Return the inode of picluster's installation, which an upgrade changes, or None during an upgrade."""
    with suppress(OSError):
        return Path(sys.prefix).stat().st_ino
    return None


if __name__ == "__main__":
    try:
        main()
    except (OSError, PiclusterError) as error:
        sys.exit(str(error))
