"""Reads a board's sensors: from files below /proc and /sys, and by three system calls."""

from picluster.agent.system.sensors.board import Sensors
from picluster.agent.system.sensors.calls import Calls

__all__ = ["Calls", "Sensors"]
