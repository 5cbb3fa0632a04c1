"""A Python that lacks what macOS lacks. It is this machine's Python, so it shows nothing about Apple's kernel.

It calls itself `darwin`, cannot open /proc and /sys, and has none of the names that mypy's stubs list for Linux but not for
macOS. `arp` and `netstat` are stand-ins that print this machine's tables in the format of macOS.
"""

import ast
import importlib.util
import os
import sys
from pathlib import Path
from types import SimpleNamespace

STUBS = Path(importlib.util.find_spec("mypy").origin).parent / "typeshed/stdlib"
MODULES = ("os", "socket", "errno", "fcntl", "select", "selectors", "signal", "time", "resource", "termios", "mmap")
STARTUP = """
import ctypes.util, importlib, os, selectors, sys, sysconfig, urllib.request

sysconfig.get_config_vars()  # like the modules above, it would look for files of a real macOS
selectors.DefaultSelector = selectors.PollSelector
for module, names in {lacking!r}.items():
    for name in names:
        vars(importlib.import_module(module)).pop(name, None)
sys.platform = "darwin"
if hasattr(os, "process_cpu_count"):  # on Linux it calls sched_getaffinity
    os.process_cpu_count = os.cpu_count


def refuse_proc(event, arguments):
    if event in ("open", "os.listdir", "os.scandir") and str(arguments[0]).startswith(("/proc", "/sys/")):
        raise FileNotFoundError(2, "No such file or directory", str(arguments[0]))


def stat(path, *, real=os.stat, **options):
    refuse_proc("open", [path])
    return real(path, **options)


sys.addaudithook(refuse_proc)
for functions in (os.supports_dir_fd, os.supports_fd, os.supports_follow_symlinks):
    functions.add(stat)
os.stat = stat
"""
ARP = r"""#!/bin/sh
ip -4 neighbour | sed -E 's/([ :])0([0-9a-f])/\1\2/g' | while read -r address _ device _ mac _; do
    echo "? ($address) at ${mac:-(incomplete)} on $device ifscope [ethernet]"
done
echo "? (224.0.0.251) at 1:0:5e:0:0:fb on en0 ifscope permanent [ethernet]"
"""
NETSTAT = r"""#!/bin/sh
printf 'Routing tables\n\nInternet:\nDestination        Gateway            Flags               Netif Expire\n'
echo "default            link#18            UCSg                utun4"
ip -4 route show default | while read -r _ _ gateway _; do echo "default    $gateway    UGScg    en0"; done
"""


def environment(directory, base):
    """`base`, changed so that every Python that is started with it is such a one. Its files are written to `directory`."""
    directory.mkdir(exist_ok=True)
    lacking = {module: sorted(_names(module, "linux") - _names(module, "darwin")) for module in MODULES}
    (directory / "sitecustomize.py").write_text(STARTUP.format(lacking=lacking))
    for name, script in (("arp", ARP), ("netstat", NETSTAT)):
        (directory / name).write_text(script)
        (directory / name).chmod(0o755)
    paths = {name: os.pathsep.join(filter(None, [str(directory), base.get(name)])) for name in ("PYTHONPATH", "PATH")}
    return {**base, **paths}


def _names(module, platform):
    stub = next(path for path in (STUBS / f"{module}.pyi", STUBS / module / "__init__.pyi") if path.exists())
    return set(_defined(ast.parse(stub.read_text()).body, SimpleNamespace(platform=platform, version_info=sys.version_info)))


def _defined(statements, system):
    for node in statements:
        if isinstance(node, ast.If):
            holds = eval(ast.unparse(node.test), {"sys": system})  # noqa: S307  stubs only compare platform and version
            yield from _defined(node.body if holds else node.orelse, system)
        elif isinstance(node, ast.ImportFrom):
            yield from (alias.asname for alias in node.names if alias.asname)
        elif isinstance(node, ast.AnnAssign):
            yield node.target.id
        elif isinstance(node, ast.FunctionDef | ast.ClassDef):
            yield node.name
