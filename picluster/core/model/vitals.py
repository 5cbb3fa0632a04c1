"""What the companion reports: the raw readings of a board's sensors, which `picluster.core.vitals` judges, and its parts.

A missing reading is None, never 0: a PC has no firmware that reports under-voltage, a container no temperature.
"""

from __future__ import annotations

from picluster.core.frozen import frozen_dataclass

JOB_FILES = "/dev/shm/picluster-jobs-"  # noqa: S108  in memory, and every user may write there
"""The path prefix of the files whose length is the number of a job's pieces on this node."""
SECURITY_UPDATES = "/var/lib/apt/periodic/picluster-security-updates"
"""The file with the number of pending security updates, which apt writes (`picluster.provision.system_settings`)."""


@frozen_dataclass
class Vitals:
    """The readings of one board at one time. Counters count since the board started."""

    temperature_c: float | None = None
    """The processor's temperature in degrees Celsius, with one decimal."""
    throttled: int | None = None
    """The firmware's bits, as `vcgencmd get_throttled` prints them: 0x1 under-voltage now, 0x2 frequency capped, 0x4
    throttled, 0x8 soft temperature limit; the same shifted left by 16 for what has happened since the board started."""
    clock_mhz: int | None = None
    clock_limit_mhz: int | None = None
    """The CPU's maximum frequency."""
    load_percent: int | None = None
    """Load average of the last minute, divided by the number of cores: 100 where all were just fully used."""
    memory_percent: int | None = None
    """The share of memory that is not available to programs."""
    swap_percent: int | None = None
    """The share of swap space in use; None where there is none."""
    processor_pressure_percent: int | None = None
    """Share of the last ten seconds in which some task had to wait for a processor (PSI, see the kernel's
    Documentation/accounting/psi.rst)."""
    memory_pressure_percent: int | None = None
    disk_pressure_percent: int | None = None
    disk_percent: int | None = None
    """The used share of the root file system's space for ordinary users, as `df` counts."""
    disk_read_only: bool | None = None
    """Whether the root file system is read-only, as Linux makes it after errors."""
    disk_errors: int | None = None
    """Errors of the root file system."""
    disk_wear_percent: int | None = None
    """The used share of the card's or eMMC's life, as it reports itself; most SD cards do not."""
    link_mbps: int | None = None
    """Speed of the interface that carries floating addresses, or of the default route's."""
    link_limit_mbps: int | None = None
    """The highest speed of this interface; a link below it has a bad cable, or a slower switch."""
    link_full_duplex: bool | None = None
    link_errors: int | None = None
    """Frames that this interface received or sent with an error."""
    clock_synchronised: bool | None = None
    """Whether the kernel reports that its wall clock is synchronised with a time server."""
    uptime_s: int | None = None
    """Time since the board started, not its agent."""
    fan_rpm: int | None = None
    supply_ma: int | None = None
    """The current that the power supply can deliver, in milliamperes: a Pi 5 negotiates it."""
    lateness_ms: float | None = None
    """The longest delay of a wake-up of the agent's loop in the last minute, in milliseconds with one decimal."""
    received_bytes_per_s: int | None = None
    """The rate at which the interface of `link_mbps` has received since the previous reading."""
    sent_bytes_per_s: int | None = None
    job_pieces: int | None = None
    """The pieces of big jobs that run there (`picluster spread`), and Slurm's jobs; None without a job."""
    security_updates: int | None = None
    """The packages for which a security update waits, by the package lists of the last day."""
    nightly_age_s: int | None = None
    """The time since the last nightly run; None unless this node is in charge, and has made one."""
    nightly_result: int | None = None
    """The `NightResult` of that run."""


@frozen_dataclass
class PartFailure:
    """A part of a node's companion that does not work."""

    part: str
    """Its name, such as `LEDs`."""
    cause: str

    def __str__(self) -> str:
        return f"{self.part} failed: {self.cause}"


@frozen_dataclass
class CompanionStatus:
    """What a companion reports about its own parts."""

    digest: str = ""
    """The digest of the configuration and the inventory that it runs with."""
    working: tuple[str, ...] = ()
    """The parts that have opened their hardware. Parts without hardware are not listed."""
    failures: tuple[PartFailure, ...] = ()
