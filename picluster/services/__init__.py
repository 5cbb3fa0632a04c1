"""Services that run where their floating address is, or on every node.

    inventory, sections    their keys, and whether their nodes could run them
    rules, daemon          when a service starts and has to end, and the executor that does it as root
    install, containers    what `picluster up` brings for them
    systemd                the units of the daemons, and the script that the units of services call
    updates, rehearsals    new versions that undo themselves, and tried takeovers
    links                  lets containers reach those of other apps, on any node
    logs, timers           the lines that containers print, and the commands that run in them at set times
    files                  copies files into containers and out of them
    orders                 the controller's side of stops, starts, maintenance and the marks of apps
    volume_data            how the controller brings data into a service's volume, edits it, or accepts an older copy
    name_service           what the inventory adds to the cluster's own DNS service: names, and DHCP
    health                 whether a service answers: the checks of known images, and the wait for them
    worker, checks         health checks on the nodes, and findings for `picluster doctor`

The agent's side, which holds the lease, is `picluster.agent.hosting`.
"""
