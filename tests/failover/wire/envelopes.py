"""Envelopes for the tests: any valid one from Hypothesis, and a handful by hand that use every field."""

from __future__ import annotations

from dataclasses import replace
from functools import partial

from hypothesis import strategies as st

from picluster.core.conditions.reasons import Code, Reason
from picluster.core.model.inventory import Role
from picluster.core.model.messages import (
    Bundle,
    Cause,
    Claim,
    Connected,
    Dead,
    Envelope,
    Grant,
    Hearing,
    Heartbeat,
    Held,
    Message,
    Offer,
    Probe,
    Refusal,
    RefusalReason,
    Release,
    TcpClient,
    Unheard,
)
from picluster.core.model.vitals import Vitals
from picluster.failover.wire import Codec, Keyring
from picluster.failover.wire.body import MOST_BUNDLED
from picluster.failover.wire.heartbeat import MOST_REASONS

KEY = "00112233445566778899aabbccddeeff" * 2
OTHER_KEY = "ffeeddccbbaa99887766554433221100" * 2
CODEC = Codec("home", Keyring.parse(KEY))

u8, u32, u64 = (st.integers(0, 2**bits - 1) for bits in (8, 32, 64))
texts = st.text(st.characters(exclude_categories=("Cc", "Cs")), max_size=32)
optional_names = texts.filter(lambda text: len(text.encode()) <= 32)
names = optional_names.filter(bool)
notes = texts.filter(lambda text: len(text.encode()) <= 100)
causes = st.sampled_from(Cause)

claims = st.builds(Claim, names, u64, u32, u32, st.booleans(), causes)
grants = st.builds(Grant, names, u64, st.booleans())
bundles = st.builds(Bundle, st.lists(claims | grants, min_size=2, max_size=MOST_BUNDLED).map(tuple))
refusals = st.builds(Refusal, names, u64, st.sampled_from(RefusalReason), optional_names, u32)
offers = st.builds(Offer, names, causes)
releases = st.builds(Release, names, u64, optional_names, causes)
unheard, dead = st.builds(Unheard, names), st.builds(Dead, names, u64)
probes = st.builds(Probe, u64, st.booleans())
held = st.builds(Held, names, u32, u64, optional_names, causes, u64)
hearings = st.builds(Hearing, names, u64, u32, st.integers(0, 100), u32)
flags = st.none() | st.booleans()
bytes_known, words_known = st.none() | st.integers(0, 2**8 - 2), st.none() | st.integers(0, 2**16 - 2)
vitals = st.builds(
    Vitals,
    temperature_c=st.none() | st.integers(-400, 1_500).map(lambda tenths: tenths / 10),
    throttled=st.none() | st.integers(0, 2**32 - 2),
    clock_mhz=words_known,
    memory_percent=bytes_known,
    disk_read_only=flags,
    clock_synchronised=flags,
    lateness_ms=st.none() | st.integers(0, 2**16 - 2).map(lambda tenths: tenths / 10),
    received_bytes_per_s=st.none() | st.integers(0, 2**32 - 2),
    sent_bytes_per_s=st.none() | st.integers(0, 2**32 - 2),
    job_pieces=st.none() | st.integers(0, 2**16 - 2),
    security_updates=st.none() | st.integers(0, 2**16 - 2),
    nightly_age_s=st.none() | st.integers(0, 2**32 - 2),
    nightly_result=st.none() | st.integers(0, 2),
)
heartbeats = st.builds(
    Heartbeat,
    st.sampled_from(Role),
    u32,
    st.booleans(),
    st.booleans(),
    st.booleans(),
    u64,
    optional_names,
    u64,
    notes,
    st.lists(held, max_size=5).map(tuple),
    st.lists(hearings, max_size=9).map(tuple),
    st.none() | vitals,
    st.booleans(),
)
reasons = st.builds(Reason, st.sampled_from(Code), st.lists(names, max_size=2).map(tuple))
coded_heartbeats = st.builds(
    partial(replace, note="", holds=(), hearings=()), heartbeats, reasons=st.lists(reasons, max_size=MOST_REASONS).map(tuple)
)
hosts = st.ip_addresses().map(lambda address: address.packed)
tcp_clients = st.builds(TcpClient, hosts, st.integers(0, 65_535), st.integers(0, 65_535))
connected = st.builds(Connected, names, st.lists(tcp_clients, max_size=5).map(tuple))


def in_envelopes(messages: st.SearchStrategy[Message]) -> st.SearchStrategy[Envelope]:
    return st.builds(Envelope, names, u64, names, st.integers(1, 2**64 - 1), u64, messages)


envelopes = in_envelopes(
    st.one_of(
        claims, grants, bundles, refusals, offers, releases, heartbeats, unheard, dead, probes, coded_heartbeats, connected
    )
)


def envelope(message: Message, sequence: int = 41) -> Envelope:
    return Envelope("pi1", 0x0123456789ABCDEF, "pi2", sequence, 0xFEDCBA9876543210, message)


def heartbeat(
    holds: tuple[Held, ...] = (),
    hearings: tuple[Hearing, ...] = (),
    note: str = "",
    loss_percent: int | None = None,
    feels: Vitals | None = None,
) -> Heartbeat:
    if loss_percent is not None:
        hearings = (Hearing("pi2", 7, 1_000, loss_percent, 400),)
    return Heartbeat(
        Role.MEMBER,
        epoch=3,
        fit=True,
        standby=False,
        leaving=False,
        uptime_us=86_400_000_000,
        version="0.1.0",
        challenge=77,
        note=note,
        holds=holds,
        hearings=hearings,
        vitals=feels,
    )


EXAMPLES: tuple[Envelope, ...] = (
    envelope(Claim("web", 12, 150_000, 3, ask=True, cause=Cause.SILENCE)),
    envelope(Grant("web", 12)),
    envelope(Refusal("web", 12, RefusalReason.HELD, "pi3", 131_072)),
    envelope(Release("web", 12, "pi3", Cause.STANDBY)),
    envelope(heartbeat()),
    envelope(
        heartbeat(
            holds=(
                Held("web", 140_000, 3_600_000_000, "pi3", Cause.SILENCE, 152_000),
                Held("dns", 90_000, 5_000_000, "", Cause.FIRST, 0),
                Held("käse", 90_000, 5_000_000, "pi3", Cause.MOVED, 2_000),
            ),
            hearings=(Hearing("pi2", 40, 20_000, 0, 450), Hearing("pi3", 900, 4_000_000_000, 100, 0)),
            note="eth0 has no link",
            feels=Vitals(
                temperature_c=49.6,
                throttled=0x50000,
                clock_mhz=1_500,
                load_percent=100,
                memory_percent=42,
                processor_pressure_percent=3,
                memory_pressure_percent=0,
                disk_percent=71,
                disk_read_only=False,
                disk_errors=0,
                link_mbps=1_000,
                link_limit_mbps=2_500,
                link_full_duplex=True,
                link_errors=7,
                uptime_s=86_511,
                fan_rpm=0,
                lateness_ms=1.2,
            ),
        )
    ),
    envelope(Offer("web", Cause.MOVED)),
    envelope(Probe(7, is_answer=True)),
    envelope(Bundle((Grant("web", 12), Grant("web", 8, alone_ms=9)))),
    envelope(Unheard("pi3")),
    envelope(Dead("pi3", 0x0123456789ABCDEF)),
)
