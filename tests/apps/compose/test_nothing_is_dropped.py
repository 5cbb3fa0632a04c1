"""Each key of the Compose specification changes the result, gets a note, or is irrelevant for a reason given here."""

import copy
import json

import pytest
import yaml

from picluster.apps.compose.draft import ConversionTarget
from tests.apps.compose.folder import converted

BASE = """
services:
  web:
    image: a
    networks: {front: {}}
    ports: [{target: 80, published: 80}]
    volumes: [{type: bind, source: ./data, target: /data}, {type: volume, source: store, target: /store}]
    configs: [{source: settings}]
    depends_on: {db: {condition: service_started}}
    healthcheck: {test: [CMD, ask]}
  db: {image: b, networks: [front], volumes: ["./db:/db"], restart: always}
networks: {front: {}}
volumes: {store: {}}
configs: {settings: {content: text}}
"""
SERVICE = """
annotations: {a: b}; attach: false; blkio_config: {weight: 300}; build: .; cap_add: [NET_ADMIN]; cap_drop: [ALL]
cgroup: host; cgroup_parent: a; command: a; container_name: other; cpu_count: 2; cpu_percent: 50; cpu_period: 1000
cpu_quota: 500; cpu_rt_period: 5; cpu_rt_runtime: 5; cpu_shares: 5; cpus: 1; cpuset: "0"; credential_spec: {file: a}
develop: {watch: []}; device_cgroup_rules: ["c 1:3 mr"]; devices: [/dev/a]; dns: 9.9.9.9; dns_opt: [a]; dns_search: a
domainname: a; entrypoint: a; environment: {A: b}; expose: [81]; external_links: [a]; extra_hosts: ["a:192.0.2.1"]
gpus: all; group_add: [a]; hostname: a; init: true; ipc: host; isolation: a; label_file: a; labels: {a: b}
links: ["db:a"]; logging: {driver: none}; mac_address: "02:00:00:00:00:01"; mem_limit: 64m; mem_reservation: 64m
mem_swappiness: 1; memswap_limit: 64m; models: [a]; oom_kill_disable: true; oom_score_adj: 5; pid: host; pids_limit: 9
platform: linux/amd64; post_start: [{command: a}]; pre_stop: [{command: a}]; privileged: true; profiles: [a]
provider: {type: a}; pull_policy: never; read_only: true; restart: "no"; runtime: a; scale: 2
security_opt: [no-new-privileges]; shm_size: 8m; stdin_open: true; stop_signal: SIGINT; stop_grace_period: 1m
storage_opt: {size: 1G}; sysctls: {a: 1}; tmpfs: /a; tty: true; ulimits: {nofile: 9}; use_api_socket: true; user: a
userns_mode: host; uts: host; volumes_from: [db]; working_dir: /a; deploy.endpoint_mode: vip; deploy.labels: {a: b}
deploy.mode: global; deploy.placement: {constraints: [a]}; deploy.replicas: 2; deploy.resources.limits.pids: 9
deploy.resources.reservations.cpus: 1; deploy.resources.reservations.devices: [{driver: a}]
deploy.resources.reservations.generic_resources: [a]; deploy.restart_policy.condition: none
deploy.update_config: {order: a}; depends_on.db.restart: true; depends_on.db.condition: service_healthy
healthcheck.retries: 9; healthcheck.start_interval: 1s; networks.front.aliases: [a]; networks.front.driver_opts: {a: b}
networks.front.gw_priority: 1; networks.front.interface_name: a; networks.front.ipv6_address: "fd00::1"
networks.front.link_local_ips: [169.254.0.1]; networks.front.priority: 1
networks.front.mac_address: "02:00:00:00:00:01"; ports.0.app_protocol: http; ports.0.host_ip: 127.0.0.1
ports.0.mode: host; ports.0.name: a; volumes.0.bind.propagation: rshared; volumes.0.bind.recursive: disabled
volumes.0.bind.selinux: z; volumes.0.consistency: cached; volumes.1.volume.nocopy: true; volumes.1.volume.subpath: a
configs.0.mode: "0755"; configs.0.uid: 5
"""
TOP = """
volumes.store.misspelt: a; configs.settings.template_driver: golang
networks.front.attachable: true; networks.front.driver: macvlan; networks.front.driver: weave
networks.front.enable_ipv6: true; networks.front.driver_opts: {com.docker.network.driver.mtu: 1400}
networks.front.internal: true; networks.front.labels: {a: b}
networks.front.driver_opts: {com.docker.network.bridge.host_binding_ipv4: 127.0.0.1}; networks.front.name: a
networks.front.misspelt: a; volumes.store.driver: a; volumes.store.external: true; volumes.store.labels: {a: b}
volumes.store.name: a; models: {a: {model: b}}; name: a
"""
IRRELEVANT = {
    "healthcheck.start_interval": "a check runs each second until it passes",
    "ports.0.app_protocol": "a description",
    "ports.0.name": "a description",
    "ports.0.mode": "only for Swarm",
    "volumes.0.bind.selinux": "a Pi has no SELinux",
    "volumes.0.consistency": "only for macOS",
    "configs.0.uid": "each user of the container can read the file",
    "networks.front.attachable": "only for Swarm",
    "networks.front.labels": "a description",
    "volumes.store.labels": "a description",
}


def list_settings(text, *parents):
    return [(parents, *setting.split(": ", 1)) for line in text.strip().splitlines() for setting in line.split("; ")]


def summarize(content):
    result = converted(json.dumps(content), target=ConversionTarget("app", "", "app", is_app=True))
    notes = [(note.key, note.wrong) for note in (*result.left, *result.changed)]
    return repr((result.services, result.volumes, result.hosts, result.executables, result.own, notes))


@pytest.mark.slow
@pytest.mark.parametrize(("parents", "key", "value"), [*list_settings(SERVICE, "services", "web"), *list_settings(TOP)])
def test_a_key_is_translated_or_reported(parents, key, value):
    base = yaml.safe_load(BASE)
    content = parent = copy.deepcopy(base)
    *path, name = (*parents, *key.split("."))
    for step in path:
        parent = parent[int(step)] if isinstance(parent, list) else parent.setdefault(step, {})
    parent[name] = yaml.safe_load(value)
    assert (summarize(content) == summarize(base)) is (key in IRRELEVANT)


@pytest.mark.parametrize(
    ("label", "program"),
    [
        ("ofelia.job-exec.tidy.schedule", "ofelia"),
        ("com.centurylinklabs.watchtower.enable", "com.centurylinklabs.watchtower"),
        ("homepage.group", "homepage"),
        ("tsdproxy.enable", "tsdproxy"),
        ("some.tool.enabled", "some.tool"),
        ("myproxy.8080.health", "myproxy"),
        ("com.example.logs.tag", "com.example"),
        ("logging", "logging"),
        ("com.logging", "com.logging"),
        ("org.opencontainers.image.title", None),
        ("com.example.description", None),
        ("maintainer", None),
        ("caddy_1.tls", None),
        ("traefik.enable", None),
    ],
)
def test_a_label_for_another_program_is_reported(label, program):
    result = converted(f"services: {{web: {{image: a, labels: {{{label}: 'true'}}}}}}")
    assert [note.wrong for note in result.changed] == [f"nothing reads the labels for {program}"] * bool(program)


def test_a_bound_folder_is_no_file_server_whatever_its_type():
    volumes = "volumes: {a: {driver_opts: {type: volume, o: bind, device: /data}}}"
    result = converted(f"services: {{web: {{image: a, volumes: ['a:/a']}}}}\n{volumes}")
    assert ([volume.origin for volume in result.volumes], result.services[0].shares) == (["/data"], [])
