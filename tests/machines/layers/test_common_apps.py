"""Twelve common apps write a month's files outside their mounts. Their migration asks nothing, and no alarm follows.

Each image is busybox under the app's name. The paths of the first four are those in their makers' sources; the other paths
and all sizes are estimates.
"""

import json
import re
import shlex

import pytest

from tests.docker_judge import images as probes
from tests.machines.apps.test_data_of_an_app import begin
from tests.machines.cluster.test_worst_days import PIS, logs_after_a_failure
from tests.machines.layers.test_as_under_docker import _docker  # noqa: F401
from tests.machines.moves.test_moving_in import old_machine
from tests.machines.reports import parse_json, read_findings, until_copied
from tests.machines.support.fresh import fresh

DAYS = 30
MONTH = {
    "pihole": ("put /macvendor.db 3300", "put /var/lib/logrotate/pihole 1; put /var/log/pihole/pihole.log.$day 2000"),
    "home-assistant": ("put /usr/local/lib/python3/site-packages/library.so 20000", "put /root/.cache/uv/$day 100"),
    "nginx-proxy-manager": (
        "put /etc/nginx/conf.d/include/resolvers.conf 1; mkdir -p /var/lib/nginx/cache/public",
        "put /etc/nginx/conf.d/include/ip_ranges.conf 30; put /var/lib/logrotate/status 1; put /var/lib/nginx/cache/$day 99",
    ),
    "valkey": (":", "put /data/temp.rdb 500; busybox mv /data/temp.rdb /data/dump.rdb"),
    "nextcloud": ("put /usr/local/etc/php/conf.d/redis-session.ini 1", "put /tmp/sess_$day 4"),
    "paperless-ngx": ("put /usr/share/tesseract-ocr/5/tessdata/nld.traineddata 6000", "put /tmp/paperless/$day 1000"),
    "uptime-kuma": ("put /run/nscd/nscd.pid 1", "put /var/cache/nscd/hosts 200"),
    "jellyfin": ("put /tmp/jellyfin/probe 1", "put /var/cache/fontconfig/fonts.cache 50"),
    "grafana": ("put /usr/share/grafana/data/plugins-bundled/plugin 10000", "put /tmp/plugin$day 1"),
    "vaultwarden": (":", "put /tmp/upload 100; rm /tmp/upload"),
    "node-red": (":", "put /usr/src/node-red/.npm/_logs/$day.log 2"),
    "sonarr": (
        "echo abc:x:1000:1000::/config:/bin/false >>/etc/passwd; put /run/s6/db 100",
        "put /run/sonarr-temp/$day 100",
    ),
}
"""For each image, what it writes once, and what each day. `put` takes a path and kilobytes."""
PUT = 'put() { mkdir -p "${1%/*}/"; head -c "${2}000" /dev/urandom >"$1"; }'
PORTS = {"home-assistant": 8123, "jellyfin": 8096, "uptime-kuma": 3001}
READ_KEPT_FILES = {
    "home-assistant": "md5sum /usr/local/lib/python3/site-packages/library.so",
    "valkey": "md5sum /data/dump.rdb",
    "nginx-proxy-manager": "md5sum /etc/nginx/conf.d/include/ip_ranges.conf",
}


def format_days(image):
    return f"{PUT}; for day in $(busybox seq {DAYS}); do {MONTH[image][1]}; done"


def format_compose():
    def describe(number, image):
        port = PORTS.get(image, 80)
        start = f"mkdir -p /www; echo ok >/www/index.html; echo Healthy >/www/health; httpd -p {port} -h /www; exec idle"
        return {
            "image": f"{image}:1",
            "restart": "always",
            "command": ["sh", "-c", start],
            "ports": [f"{8_000 + number}:{port}"],
        }

    return json.dumps({"services": {image: describe(number, image) for number, image in enumerate(MONTH)}})


@pytest.mark.needs("dnsmasq")
@fresh(3, powered=False, prepared=True, most_s=1_200.0)
def test_a_month_brings_no_alarm_and_no_question(stage):
    owner, _, _ = begin(stage)
    services = [f"home-{image}".replace("home-home", "home") for image in MONTH]

    def run_on_pis(image, line):
        return stage.picluster("exec", "-T", f"home/{image}", "sh", "-ec", line, most_s=120.0).text

    with old_machine(stage) as docker, logs_after_a_failure(stage):
        docker.load("probe:1", {"Env": ["PATH=/bin"]}, probes.layer())
        docker.run("; ".join(f"docker tag probe:1 {image}:1" for image in MONTH))
        (docker.home / "me/home").mkdir()
        (docker.home / "me/home/compose.yml").write_text(format_compose())
        docker.up("me/home")
        for image, (once, _) in MONTH.items():
            docker.run(f"docker exec home-{image}-1 sh -ec {shlex.quote(f'{PUT}; {once}; {format_days(image)}')}")
        before = [docker.run(f"docker exec home-{image}-1 {line}") for image, line in READ_KEPT_FILES.items()]
        owner.asks("services add --from me@oldpi --yes --set 'keep=4 s' --set 'nodes=pi1 pi2'", 0)
        said = owner.asks("up --yes --json", 0)
        assert parse_json(said)["report"]["moved"] == ["home"]
        assert "services kept" not in said, "no layer is set aside"
        assert not re.search(r"\d [kMG]B", json.dumps(parse_json(said)["plan"].get("notices"))), "no layer is too large"
        assert [run_on_pis(image, line).strip() for image, line in READ_KEPT_FILES.items()] == before

        for image in MONTH:
            run_on_pis(image, format_days(image))
        holder = stage.pi(stage.settled(*services, nodes=PIS, most_s=180.0).services[0].runs_on[0])
        until_copied(stage, holder)
        stage.settled(*services, nodes=PIS, most_s=180.0)
        assert "✓ home" in owner.asks("ps", 0)
        assert "SAFE" in owner.asks("watch --once")
        assert {finding["verdict"] for finding in read_findings(stage, "container files")} == {"good"}
        assert json.loads(owner.asks("services kept --json", 0))["kept"] == []
        find = ("find", "/var/lib/picluster-layers/home/_layers", "-name")
        assert (holder.run(*find, "pihole.log*"), len(holder.run(*find, "sess_*").split())) == ("", DAYS)
