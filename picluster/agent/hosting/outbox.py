"""Lets each part of hosting say that peers or the executor have to be told of a change, which a later step then sends."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(slots=True)
class Outbox:
    has_news: bool = False
    """Whether something has changed that peers should know; the caller that sends it resets this."""
    has_progress: bool = False
    """Whether one of many starts has advanced. Peers hear of several such steps together."""
    has_new_run: bool = False
    """Whether a unit has become active. The companion has to know that at once, since it begins to check the service."""
    has_data_news: bool = False
    """Whether peers should have the report on data, rehearsals and probes before its time."""
    next_repeat_ns: int = 0
    """When the requests to the executor are sent again; 0 makes them due."""
