"""The processor time and the memory that an app or a container uses, as text."""

from __future__ import annotations

from picluster.core.model.snapshot import ServiceView


def format_cpu(percent: float) -> str:
    """100 % is one core, as in top."""
    return f"{percent:.1f} %" if 0 < percent < 9.95 else f"{percent:.0f} %"


def describe_cpu(percent: float) -> str:
    return f"{format_cpu(percent)} CPU"


def format_memory(size_mb: int) -> str:
    return f"{size_mb} MB" if size_mb < 1_000 else f"{size_mb / 1_000:.1f} GB"


def describe_usage(service: ServiceView) -> str:
    """Return a text such as `3.1 % CPU, 120 MB`, without what is unknown."""
    cpu = "" if service.cpu_percent is None else describe_cpu(service.cpu_percent)
    return ", ".join(filter(None, (cpu, format_memory(service.memory_mb) if service.memory_mb else "")))
