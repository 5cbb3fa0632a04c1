"""The nightly run: one Pi tests a backup, and updates apps and the system, without the owner (docs/guides/nightly.md).

    inventory, install   the section `[nightly]`; the account on each node, and the key and timer on the one in charge
    rules                which image qualifies, whether the cluster is ready, and what the owner is told
    commands             the verb, and the run with its steps
    system               the run's logins and records

The run is a controller without the owner's folder. It takes all that it needs from the nodes, and leaves the work to the
procedures of `rehearse`, `up` and `system-update`. `picluster.services.containers.nightly_images` is how the owner's
computers learn of its images.
"""
