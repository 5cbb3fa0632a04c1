"""Links: how the containers of one app reach those of another, on whichever nodes the two run.

peers           which names a container knows, and which old addresses are translated for it
machine_ports   which ports it finds at localhost and at Docker's gateway
calls           which apps use these, and so belong together
install         the file from which the runtime sets this up on a node
"""
