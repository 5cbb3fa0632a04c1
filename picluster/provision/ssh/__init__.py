"""Connects to nodes over SSH. fabric and paramiko implement the protocol, and these modules add what they lack:

    keys                makes key pairs
    user_config         finds the address, port, user and jump hosts of a node in the user's ~/.ssh/config
    ssh_config          reads that file like OpenSSH
    host_keys           verifies host keys by the cluster's own known_hosts
    host_key_policies   connects that check to paramiko, and verifies jump hosts by the user's known_hosts
    credentials         asks the user for passwords and passphrases, and remembers them
    transport           provides the connection below a login, with timeouts
    login_errors        has the messages for failed and lost connections
    connect             opens connections, through jump hosts, and logs in by keys or a password
    command             runs one command on a node, with or without sudo, and talks to the node program
    shell               implements `picluster.provision.nodes.shell.Shell` on an open login
    openssh             makes the same login with OpenSSH's client, for terminals

Nothing is imported here, so that making keys does not load paramiko.
docs/reference/ssh.md is the page for users.
"""
