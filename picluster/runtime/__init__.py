"""The container runtime: what happens on a node between systemd's start of a unit and a container's first process, and back.

    unit_settings      what a unit says about its container; `rules/podman_arguments` makes Podman's words of it
    system/program     the commands that units call; start here
    system/admission   permits, orders, volumes and other conditions of a start
    system/start, stop the life of a container
    system/mounts/     the folders that a container gets
    system/layers/     its writable layer
    system/network/    its name server, packet rules, ports and links to other apps
    system/firewall/   the packet rules of the node
    rules/             the decisions of all these

Nodes get it as one file for the system's Python (`picluster.provision.software.standalone`), and a takeover waits for it
twice per container. So it imports only the standard library and light modules of picluster, and starts no program
where a system call will do. `picluster.services` writes the units and files that it reads.
"""
