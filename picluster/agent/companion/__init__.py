"""The companion: the second daemon on each node, for sensors, LEDs, HTTP, service checks and event history.

The agent holds addresses, with real-time priority and in a tight sandbox; code that can block or crash must not run in it.
Such code runs here, and reaches the agent through its control socket. Failover does not depend on the companion, which may
crash, hang or be missing.
"""
