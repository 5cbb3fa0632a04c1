"""Generates valid apps with many keys, and records the digests that picluster 0.5.0 takes of their settings:

PYTHON_WITH_0_5_0 -I tests/apps/compose/generated_apps.py
"""

import json
import tempfile
from pathlib import Path
from random import Random

DIGESTS = Path(__file__).with_name("digests_of_0_5.json")
SEEDS = range(60)
INVENTORY = """\
[cluster]
name = "home"
[nodes.pi1]
[nodes.pi2]
[nodes.pi3]
[apps.news]
compose = "news"
address = "192.168.1.60"
[apps.news.services.web]
"""
OWNER_KEYS = (
    "",
    'options = ["-u", "7", "--memory=1G", "-e", "A=b", "--entrypoint=/bin/other"]',
    'volumes = ["/srv/more:/more:ro"]\nenvironment = { A = "owner" }\ncheck = { tcp = 80 }',
)
VALUES = {
    "command": ("serve --port 80", ["redis", "--requirepass", "sesame"], "call news-db-1"),
    "entrypoint": ("", "/bin/sh -c", ["run", "--token=sesame"]),
    "environment": (
        {"A": "b"},
        {"A": "1", "B": "2", "TERM": "x", "PASSWORD": "sesame"},
        {"URL": "db://me:sesame@news-db-1"},
    ),
    "volumes": (
        ["/dev/ttyUSB0:/dev/ttyUSB0"],
        ["./data:/data", "./data/icons:/icons:ro", "/cache", "/etc/localtime:/etc/localtime:ro"],
        [
            "/mnt:/host:ro,rslave",
            "/etc/timezone:/etc/timezone:ro",
            {"type": "tmpfs", "target": "/t", "tmpfs": {"size": "1g"}},
        ],
        [{"type": "volume", "source": "named", "target": "/named", "volume": {"subpath": "a/b"}}],
    ),
    "devices": (["/dev/dri"], ["/dev/ttyUSB0:/dev/zigbee:rwm", "/dev/snd:/dev/snd:r"]),
    "healthcheck": ({"test": "curl -f localhost", "interval": "7s"}, {"test": ["CMD", "ping", "--password=sesame"]}),
    "hostname": ("box",),
    "user": ("1000:1000", "www"),
    "working_dir": ("/app",),
    "ipc": ("host", "private"),
    "uts": ("host",),
    "userns_mode": ("host",),
    "stop_signal": ("SIGINT",),
    "mac_address": ("02:00:00:00:00:01",),
    "oom_score_adj": (0, -500),
    "cap_add": (["NET_ADMIN", "SYS_TIME"],),
    "cap_drop": (["ALL"], ["cap_net_raw"]),
    "dns": ("192.0.2.1", ["127.0.0.11", "192.0.2.2"]),
    "dns_search": ("lan",),
    "dns_opt": (["ndots:1"],),
    "group_add": (["video", 44],),
    "tmpfs": ("/run", ["/a:size=1m,uid=5", "/b:exec"]),
    "sysctls": ({"net.ipv4.ip_forward": 1}, ["net.ipv4.ping_group_range=0 5"]),
    "labels": (["a=b=c", "bare"], {"first": "", "widget.key": "sesame", "last": "x y"}),
    "annotations": ({"note": "a", "token": "sesame"},),
    **dict.fromkeys(("privileged", "init", "read_only", "tty", "stdin_open"), (True,)),
    "extra_hosts": (["nas:192.0.2.9", "six:[fd00::1]"], ["host.docker.internal:host-gateway"]),
    "security_opt": (["no-new-privileges:true", "seccomp:unconfined"],),
    "shm_size": ("1gb",),
    "ulimits": ({"memlock": -1, "nofile": {"soft": 1024, "hard": 4096}},),
    "mem_limit": ("1g", "512M"),
    "memswap_limit": (-1, "2g"),
    "cpus": ("0.50", 2),
    "cpu_shares": (512,),
    "cpuset": ("0-1",),
    "pids_limit": (-1, 100),
    "deploy": ({"resources": {"limits": {"memory": "1.5G", "cpus": "1.0"}}},),
    "restart": ("no", "unless-stopped"),
    "stop_grace_period": ("1m",),
    "network_mode": ("host", "none", "bridge"),
}
PORTS = ("8080:80", "53:53/udp", "127.0.0.1:9000:90", "[::1]:9001:91", "6000-6100:6000-6100/udp")


def write_app(folder, seed):
    """Return the path of an inventory with one app."""
    random = Random(seed)
    services = {
        name: {"image": "app:1"} | {key: random.choice(values) for key, values in VALUES.items() if random.random() < 0.3}
        for name in random.choice((("web", "db"), ("web", "db"), ("web",)))
    }
    services["web"]["ports"] = random.sample(PORTS, 2)
    (folder / "news").mkdir(exist_ok=True)
    (folder / "news/compose.yml").write_text(json.dumps({"services": services, "volumes": {"named": None}}))
    (folder / "home.toml").write_text(INVENTORY + random.choice(OWNER_KEYS))
    return folder / "home.toml"


def record_digests(folder):
    from picluster.inventory.files import read_inventory  # noqa: PLC0415  these are the modules of 0.5.0
    from picluster.services.updates.versions import _parts  # noqa: PLC0415

    services = [service for seed in SEEDS for service in read_inventory(write_app(folder, seed)).services]
    return [part.split()[1] for service in services for part in _parts(service, None, {}) if part.endswith(" settings")]


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as place:
        DIGESTS.write_text(json.dumps(record_digests(Path(place))) + "\n")
