"""Paths and messages that both the controller and the node program use. Any system can import this."""

from __future__ import annotations

STANDBY_MARK = "/run/picluster-system-update"
"""Exists while an update keeps the node on standby, so that the next run can end what an interrupted one began."""

STOP_HAS_ENDED = "the app is no longer stopped for this command, since the Pis lost contact with it. Run the command again"
