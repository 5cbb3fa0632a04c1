"""Real programs on virtual Pis, and the soak test that runs them under seeded faults (`make household`).

Results depend only on what the clients and the host's kernel observe. A run fails if:

- a program ran on two Pis at once; a frozen copy counts only if it computes or writes;
- an acknowledged record is missing that is too old for a crash to explain;
- after a round of faults, a service does not respond, has no successor, or is not running where picluster reports it;
- a backup fails without cause or is missing records, a schema does not match its app's version, a volume leaks space, or a
  corrupt block goes unrepaired;
- a daemon's memory, descriptors, threads or files grow from round to round;
- a power cut, unplugged cable or freeze lasting 15 s, or a full card lasting 22 s, causes no notification within 30 s;
- a notification is false, repeated, or missing its counterpart, such as the all-clear.
"""
