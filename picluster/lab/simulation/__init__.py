"""Simulates a whole cluster in memory from one seed: drifting clocks, an unreliable network, kernels with leases, and
faults.

There is one *true time*, whole nanoseconds since the start of the simulation. No node can read it; each reads its own clock.
All events are on one heap, in the order of true time and then of scheduling, so a seed always gives the same history.

Reading order: `world` (the phases of a run), `machine`, `agent_process` and `effect_runner` (one node), `safety_checker`
(what must never happen), `surroundings` (how it learns of votes), `recovery_check` (what must happen once faults stop);
`timeline`, `kernel`, `network`, `fault_plan`, `faults`, `reconfiguration` as needed.
"""
