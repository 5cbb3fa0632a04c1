"""Everything that differs between Linux, macOS and Windows. The controller runs on all three; nodes run Linux.

    host              which system this is, and WSL
    permissions       private files, by modes or by access control lists
    descriptors       opening, locking and reading files
    atomic            replacing a file in one step
    node_files        line ends and the executable bit of files that go to nodes
    bundled           the manual and the recipes, also in a clone without symbolic links
    network           routes and neighbours
    sockets           socket options and waiting
    processes         starting and ending other programs
    children          a command whose questions this program answers
    openssh           OpenSSH's settings and agent
    accounts          the user behind sudo
    console           the encoding of the output, and whether there is a keyboard
    terminal          keys and the whole screen
    clock             the time since the start, and the time zone

Modules named `posix_*` and `windows_*` can be imported only there. Each asserts its system, by which mypy skips it on
the other systems.
"""
