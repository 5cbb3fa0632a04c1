"""picluster: a Raspberry Pi home-lab cluster toolkit.

Start reading at `picluster.failover`, the rules that decide who holds a floating address; `docs/project/architecture.md`
shows the other packages.
"""

__version__ = "0.11.0"
