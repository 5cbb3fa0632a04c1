"""The lab: virtual Pis on one machine with real agents, and a client that records which Pi answers.

    cluster_files    which Pis there are, their addresses, and the files that their agents read
    world            the faults that all kinds of lab have: power cuts, partitions, frozen processes
    ├── namespaces   on Linux without root: a kernel network for each Pi, a `switch` between them, and `link_faults`
    └── loopback     anywhere: plain processes on 127.0.0.1, a `relay` between them, and a `cleanup_watchdog`
    booted/machines  Pis that really boot, with the agent as a service; needs root. Each is a `machine` in a container of
                     systemd-nspawn, with a `disk` over a common `root_system`, and in `control_groups`. `lab_daemon` keeps
                     them running between two commands; `lab_client` sends it requests
    booted/fresh_pis the same with a `stock_system` on each, without picluster; apt fetches from `apt_repository`
    backend          which of these this machine supports, and how a lab starts and ends
    processes        starts and kills programs; `responder` is the service behind the floating address
    client           1,000 requests a second to that address, and by broadcast to all machines that would answer
    client_log       the client's records, and the outages, losses and double answers that follow from them
    demo             the scenes that the demo plays by itself, its report, and its keys
    simulation       the seeded simulator, which needs no kernel

The lab starts agents by their command line, and uses their normal interfaces. Outages are measured by the client only, never
by the agents.
"""
