"""No program starts on the wrong data: an owner's random months, over the real planners.

owner       the inventory, and what an owner does or suffers
home        Pis, disks and a NAS as directories; agents, replicators and programs
oracle      what a program may find. It knows the writes and what was printed, and no mark of picluster
only_copies what a plan has to name before a card is given up, and that no other command deletes set-aside data
verbs       the verbs, by picluster's own planners; `todays_verbs` adds the marks of data and `recover`
search      plays seeds, and shortens a story that has a fault

restic is simulated, and files stand in for extended attributes. Not covered: mirrors, services that run everywhere, and a
second backup destination.
"""
