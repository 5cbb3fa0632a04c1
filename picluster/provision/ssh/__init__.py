"""Connects to nodes over SSH. fabric and paramiko do the protocol; these modules add what they lack, each with its reason:

    keys            makes key pairs
        user_config     address, port, user and jump hosts of a node, by the user's ~/.ssh/config
        ssh_config      reads that file like OpenSSH
        host_keys       verifies host keys by the cluster's own known_hosts
        host_key_policies   the same for paramiko, and jump hosts by the user's known_hosts
    login           logs in by keys, or else by a password that the user types once
    transport       the connection below a login, with timeouts
    login_errors    messages for failed and lost connections
    connect         opens connections, through jump hosts, and logs in
    command         runs one command on a node, with or without sudo
    node_protocol   requests to the node program, and its answers
    shell           an open login: a `controller.shell.Shell`
    openssh         the same login with OpenSSH's client, for terminals

Nothing is imported here, so that making keys does not load paramiko.
docs/reference/ssh.md is the page for users.
"""
