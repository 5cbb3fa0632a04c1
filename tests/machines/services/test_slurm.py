"""Slurm and Open MPI on Pis that boot: added by one command, used as their manuals say, and the plug of the controller's Pi
pulled while jobs run.

Slurm 24.11 with Open MPI 5.0, as in Debian 13, was only tried manually.
"""

import json
import time

from picluster.lab.booted.hardware import Hardware
from tests.machines.support.fresh import fresh, new, put_cards_in

PIS = ("pi1", "pi2", "pi3")
TASKS = 8
SAVED_S = 6.0
"""Slurm writes its queue to the disk five seconds after a change at the latest (SAVE_MAX_WAIT)."""
RING = """
import ctypes, os, socket
mpi = ctypes.CDLL("libmpi.so.40", ctypes.RTLD_GLOBAL)
def named(name):
    return ctypes.byref(ctypes.c_char.in_dll(mpi, "ompi_mpi_" + name))
rank, size, got = ctypes.c_int(), ctypes.c_int(), ctypes.c_int()
world, number = named("comm_world"), named("int")
mpi.MPI_Init(None, None)
mpi.MPI_Comm_rank(world, ctypes.byref(rank))
mpi.MPI_Comm_size(world, ctypes.byref(size))
mpi.MPI_Send(ctypes.byref(rank), 1, number, (rank.value + 1) % size.value, 0, world)
mpi.MPI_Recv(ctypes.byref(got), 1, number, (rank.value - 1) % size.value, 0, world, None)
os.write(1, f"{(rank.value - got.value) % size.value} {socket.gethostname()}\\n".encode())  # at once: all share one output
mpi.MPI_Finalize()
"""
"""Each process sends its number to the next one, so each Pi has to reach another one by itself, also those with floating
addresses. There is no compiler on these Pis, nor mpi4py."""


def typed(stage, name, line):
    """What a user of this Pi reads after this line."""
    return stage.pi(name).run("runuser", "-u", "pi", "--", "timeout", "20", "sh", "-c", f"cd /tmp; {line}", check=False)


def states(stage):
    """Of each task of the job array; empty while no controller answers."""
    return typed(stage, "pi3", "squeue --name=wrap --states=all --noheader --array --format=%T").split()


def controllers(stage):
    return [name for name in PIS[:2] if stage.pi(name).run("pgrep", "slurmctld", check=False)]


def copied_at(stage, name):
    """When the copy was made that the other Pi has, by the monotonic clock."""
    volumes = json.loads(stage.pi(name).run("/opt/picluster/bin/picluster", "volumes", "--json"))
    return time.monotonic() - max(volumes["slurm"]["copies_s"].values())


@fresh(3, powered=False, hardware=Hardware(debian=12), most_s=700.0)
def test_jobs_survive_the_pi_with_the_controller(stage):
    new(stage)
    put_cards_in(stage, *PIS)
    inventory, settings = stage.desk / "home.toml", stage.desk / "slurm/slurm.conf"
    inventory.write_text(f'{inventory.read_text()}\n[backup]\nto = "pi1"\n')  # `add` would choose pi3, which is removed
    stage.picluster("services", "add", "slurm", "--yes", "--set", "address=10.77.0.81", "--set", "nodes=pi1,pi2")
    inventory.write_text(inventory.read_text().replace('keep = "60 s"', 'size_mb = 200\nkeep = "10 s"'))
    # A test need not wait as long as a user who would lose work to a Pi that is only busy.
    settings.write_text(settings.read_text().replace("SlurmdTimeout=20", "SlurmdTimeout=5").replace("expire=20", "expire=5"))
    # The plugin for version 2 of control groups fails where this machine has both versions. The recipe uses neither.
    for name in PIS:
        stage.pi(name).run("sh", "-c", "mkdir -p /etc/slurm && echo CgroupPlugin=cgroup/v1 >/etc/slurm/cgroup.conf")
    stage.picluster("up", "--yes", most_s=200.0)

    idle = "sinfo --noheader --states=idle --format=%D"
    stage.until(lambda: typed(stage, "pi3", idle).strip() == "3", "Slurm has three Pis", 40.0)
    assert sorted(typed(stage, "pi3", "srun -N3 hostname").split()) == [*PIS]
    for name in PIS:
        stage.pi(name).host_path_of("/srv/ring.py").write_text(RING)
    for line in ("srun -N3 --mpi=pmix", "salloc --quiet -N3 mpirun"):
        said = typed(stage, "pi3", f"{line} python3 /srv/ring.py")
        assert sorted(said.splitlines()) == [f"1 {name}" for name in PIS]

    typed(stage, "pi3", f"sbatch --array=1-{TASKS} --wrap 'sleep 15'")
    begun = time.monotonic()
    [controller] = controllers(stage)
    stage.until(lambda: copied_at(stage, controller) > begun + SAVED_S, "the other Pi has the queue")
    stage.until(lambda: "RUNNING" in states(stage), "the next jobs run")
    stage.world.cut(controller)
    stage.until(lambda: states(stage).count("COMPLETED") == TASKS, "all jobs have ended", 90.0)

    stage.world.boot_all()
    stage.settled("slurm")
    stage.until(lambda: typed(stage, "pi1", idle).strip() == "3", "Slurm has three Pis again", 60.0)
    typed(stage, "pi1", "sbatch --nodelist=pi3 --job-name=long --wrap 'sleep 600'")
    stage.until(lambda: typed(stage, "pi1", "squeue --name=long --noheader --format=%T") == "RUNNING", "pi3 has a job")
    stage.picluster("node", "remove", "pi3", "--yes", most_s=200.0)
    assert typed(stage, "pi1", "sinfo --noheader --Node --format=%N").split() == ["pi1", "pi2"]
    assert stage.pi("pi3").run("pgrep", "slurmd|munged", check=False) == ""
