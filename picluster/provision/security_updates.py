"""Settings of apt by which a node knows how many security updates wait.

apt's own timer refreshes the package lists daily, and apt then writes the count to a file. The companion only reads that.
"""

from __future__ import annotations

from picluster.core.model.vitals import SECURITY_UPDATES

APT_DROP_IN = "/etc/apt/apt.conf.d/15picluster"
"""Before 20auto-upgrades, so that the owner's choice there wins."""
COUNT = (
    "LC_ALL=C apt-get --simulate --with-new-pkgs upgrade 2>/dev/null | awk '"
    "/^Inst .*[(].*-[Ss]ecurity/ {n++; next} "
    "/^Inst / && $4 ~ /^[(]/ {old = substr($3, 2, length($3) - 2); new = substr($4, 2);"
    " rebuilt = gsub(/[+]rpt[0-9]+/, none, new); gsub(/[+]rpt[0-9]+/, none, old);"
    " n += $2 ~ /^raspberrypi-kernel$/ || (rebuilt && ($2 ~ /^linux-image-/ || (new ~ /deb[0-9]+u/ && new != old)))} "
    "/ upgraded, / {ok=1} END {if (ok) print n+0}'"
)
"""As `picluster.provision.remote.updates` decides it. Prints nothing if apt fails. apt's settings allow no double quotes."""


def apt_settings(file: str = SECURITY_UPDATES) -> str:
    """An installation can only lower the count, so it is not repeated then if it is 0 (man 5 apt.conf)."""
    write = f"(umask 022; {COUNT} >{file}) || true"
    return (
        'APT::Periodic::Update-Package-Lists "1";\n'
        f'APT::Update::Post-Invoke-Success {{ "{write}"; }};\n'
        f'DPkg::Post-Invoke {{ "test ! -e {file} || grep -qx 0 {file} || {write}"; }};\n'
    )
