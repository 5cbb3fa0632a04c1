"""Looks into the copy that a booted Pi has of a volume, whichever release it runs."""

import inspect

from picluster.volumes.remote import copies


def run_in_newest_copy(pi, volume, script):
    """Return the output of a shell script in that folder; it is empty if the Pi has no copy. The spool is applied first."""
    program = f"{inspect.getsource(copies)}\nprint(find_newest_data(Path('/var/lib/picluster-volumes/{volume}')).folder)"
    return pi.run("sh", "-c", f'folder=$(python3 -c "$0") && cd "$folder" && {script}', program, check=False)
