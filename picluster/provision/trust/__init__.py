"""Host keys as values: which are known, new or changed, and whether a login may go on.

A server proves its identity to an SSH client by its host key (RFC 4251 section 4.1). That protects only if the client
checks the key on the first contact, and whenever it changes. This package does the check, without I/O: `host_key` has a key
and its fingerprint, `known_hosts` the file in which OpenSSH stores them, `user_known_hosts` the user's own files, and
`host_key_check` decides about an offered key.

A node is known by its name, never by its address: so it stays known with a new address from DHCP, and another machine that
gets its old address is not mistaken for it (`HostKeyAlias` of OpenSSH, man 5 ssh_config).
"""
