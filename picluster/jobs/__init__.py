"""Big jobs that run on many nodes at once. The parts that decide are here:

    file_names   names of files in the folder of a piece, and which of them a command needs
    sources      the inputs after `:::`, as in GNU parallel
    slots        how many pieces a node gets at once, and why
    speed        how much faster all nodes are than one alone
    commands     `picluster spread`

`picluster.jobs.system` starts GNU parallel and connects to nodes, `picluster.jobs.remote` runs there.
docs/guides/batch-jobs.md is the page for users.
"""
