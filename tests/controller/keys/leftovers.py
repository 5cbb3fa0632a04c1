"""The differences between a node with a history and a fresh card that are no bugs."""

import re

LEFTOVERS = {
    "packages stay with their files, since other programs may use them by now": [
        r"package .*",
        r"file /etc/(haproxy/haproxy.cfg|wiki/wiki.conf)",
    ],
    "data stays, and so does the account that owns the backups": [
        r"file /var/lib/picluster-layers/.*",
        r"file /(srv/.*|var/lib/picluster-(logs|rehearsals|backup(/\.ssh|/repository)?)|var/cache/picluster-backup)",
        r"file /etc/sysusers.d/picluster-backup.conf|line /etc/passwd picluster-backup:.*",
    ],
    "the account of the nightly run stays, without a key to log in with": [
        r"file /etc/sysusers.d/picluster-nightly.conf|line /etc/passwd picluster-nightly:.*",
        r"file /var/lib/picluster-nightly(/\.ssh)?",
    ],
    "the units that clean up after services stay: logs, a full card": [
        r"(file /etc/systemd/system/|enabled |running )picluster-(logs|card|verify)\.(service|timer|path)",
    ],
    "what the units of containers call stays, since they need it to stop, and after a rollback": [
        r"file /usr/local/(libexec/picluster-(runtime|check-loop|step|links)|share/picluster-(docker|hooks)/.*)",
        r"file /var/lib/picluster/links",
    ],
    "a former member keeps what makes its saved rules loadable, since they may still have lines of picluster or Podman": [
        r"(file /etc/systemd/system/|enabled |running |file /usr/local/libexec/)picluster-saved-rules(\.service|\.path)?",
        r"file /etc/systemd/system/nftables.service.d/picluster.conf",
    ],
    "time zone, locale and Wi-Fi country are left as they are when the inventory does not set them": [
        r"(file|link) /etc/(localtime|timezone|locale.conf|default/locale)",
        r"line /etc/locale.gen .*|file /usr/lib/locale/locale-archive|kernel cfg80211.ieee80211_regdom",
    ],
    "ARP settings stay, since a node that is no candidate any more still has to hand its addresses over": [
        r"file /etc/sysctl.d/90-picluster-network.conf|sysctl net.ipv4.conf.all.*",
    ],
    "an earlier login keeps the controller's key and its groups, so that a wrong `user` locks nobody out": [
        r"file (/home/\w+|/root)/.ssh(/authorized_keys)?|member (picluster|systemd-journal) \w+",
    ],
    "a PC that becomes a witness keeps its host name and its settings of SSH and apt, which are its owner's from then on": [
        r"host name|file /etc/(hostname|hosts|apt/apt.conf.d/15picluster|ssh/sshd_config.d/10-picluster.conf)",
    ],
}
"""What a node may keep from an earlier inventory, with the reason. It applies only where `up` leaves a fresh card alone."""
LEFTOVER = re.compile("|".join(pattern for patterns in LEFTOVERS.values() for pattern in patterns))
