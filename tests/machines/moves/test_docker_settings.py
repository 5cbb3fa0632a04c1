"""What `services add --from` reads of containers, held against a real Docker and its Compose. No Pi is booted."""

import json
import re

import pytest
import yaml

from picluster.apps.moves.commands.compose_fetching import FileFetcher
from picluster.apps.moves.commands.delivery import choose_export_folder, prepare_docker
from picluster.apps.moves.commands.docker_survey import DockerSurvey
from picluster.apps.moves.commands.image_pinning import pin_images
from picluster.apps.moves.commands.processors import check_processors
from picluster.apps.moves.commands.settings_check import check_settings
from picluster.apps.moves.settings.docker_services import list_unknown_settings
from picluster.errors import PiclusterError
from picluster.inventory.apps import apps_of
from picluster.inventory.files import read_inventory
from tests.apps.compose.folder import HOME
from tests.docker_judge import images
from tests.machines.moves.test_old_docker import old_machine

pytestmark = [pytest.mark.machine, pytest.mark.rare, pytest.mark.needs("root", "dnsmasq")]
IMAGE = {
    "Env": ["PATH=/bin", "MODE=image"],
    "Entrypoint": ["env"],
    "Cmd": ["idle"],
    "User": "1000",
    "WorkingDir": "/data",
    "Labels": {"maker": "image"},
    "Volumes": {"/data": {}},
    "ExposedPorts": {"80/tcp": {}},
    "StopSignal": "SIGKILL",
    "Healthcheck": {"Test": ["CMD", "true"], "Interval": 60 * images.SECOND},
}
PREPARE = """mkdir -p /home/ssd/a; docker network create --subnet 172.30.0.0/24 lan
docker volume create -o type=none -o o=bind -o device=/home/ssd/a bound"""
RUN_OPTIONS = (
    "IMAGE",
    "IMAGE sh -c 'echo $HOME \"a b\"' '' 1e3",
    "--entrypoint sh IMAGE",
    "--entrypoint sh IMAGE idle",
    "--entrypoint '' IMAGE idle",
    "-e MODE=0o7 -e EMPTY= -e 'a.b=$x #y' -e ON=True -e 'LINES=a\nb' -l maker=me -l bare -l 'hash=$2y$04' IMAGE",
    r"""-e 'PASSWORD=a$b #c' -e "TOKEN=it's \\ \"\$x\" \\" -e 'db.secret=${A}é' IMAGE""",
    "-p 81:80 -p 127.0.0.1:53:53/udp -p '[::1]:82:80' -p 90 -p 127.0.0.1::91 -p 7000-7040:8000-8040 --expose 99 IMAGE",
    "-v /home/ssd:/a -v /home/ssd/a/:/b/:ro -v named:/data -v /anonymous -v bound:/c:ro -v /home:/h:rslave IMAGE",
    "--mount type=bind,src=/home/ssd,dst=/a,ro --mount src=named,dst=/b,volume-subpath=x IMAGE",
    "--tmpfs /t --tmpfs /u:size=1m,exec --mount type=tmpfs,dst=/v,tmpfs-size=2m,tmpfs-mode=1770 --read-only IMAGE",
    "-u 5:6 -w /tmp --group-add 20 -it --init --stop-signal SIGINT --stop-timeout 33 --restart on-failure:3 IMAGE",
    "--cap-add net_admin --cap-drop ALL --security-opt no-new-privileges --sysctl net.ipv4.ip_forward=1 IMAGE",
    "--privileged --pid host --ipc host --uts host --userns host --restart unless-stopped IMAGE",
    "--security-opt seccomp=unconfined --security-opt systempaths=unconfined --oom-score-adj 5 IMAGE",
    "--device /dev/null --device /dev/zero:/dev/z:r --device-cgroup-rule 'c 1:3 r' --ulimit nofile=10:20 IMAGE",
    "--shm-size 1g IMAGE",
    "--network host IMAGE",
    "--network none --log-driver local --log-opt max-size=1m IMAGE",
    "--network lan --network-alias other --ip 172.30.0.9 -h box --domainname home --mac-address 02:00:00:00:00:09 IMAGE",
    "--dns 10.0.0.1 --dns-search home --dns-option ndots:2 --add-host a:10.0.0.2 --add-host h:host-gateway IMAGE",
    "--health-cmd 'test $A' --health-timeout 1500ms --health-retries 2 --health-start-period 1m IMAGE",
    "--no-healthcheck IMAGE",
)
COMPOSE_KEYS = """
- {command: "sh -c 'echo $$A'"}
- {entrypoint: sh -c}
- {entrypoint: [], command: [idle]}
- {environment: [A=1, "B=${UNSET:-b}", MODE=, DB_PASSWORD=word]}
- {env_file: more.env}
- {labels: [a=b, bare, maker=me]}
- {ports: ["81:80", "127.0.0.1:53:53/udp", 90, "70-72:60-62", "75-77:65", {target: 1, published: "2"}]}
- {volumes: ["./a:/a/", "../ssd:/b:ro,z", "~/c:/c", /anonymous, "kept:/data", "outer:/o"]}
- {volumes: [{type: bind, source: /home, target: /h, bind: {propagation: rslave}}, {type: tmpfs, target: /t}]}
- {volumes: [{type: volume, source: kept, target: /k, read_only: true, volume: {subpath: x}}]}
- {networks: {default: {aliases: [other]}, home: {ipv4_address: 172.30.0.9}}, hostname: box}
- {network_mode: host}
- {network_mode: bridge}
- {network_mode: none}
- {network_mode: "service:s0"}
- {container_name: named, user: "5:6", working_dir: /tmp/, group_add: [20], restart: always}
- {tty: true, stdin_open: true, init: true, read_only: true, stop_signal: SIGINT, stop_grace_period: 1m3s}
- {privileged: true, pid: host, ipc: host, uts: host, userns_mode: host}
- {cap_add: [net_admin], cap_drop: [ALL], security_opt: ["no-new-privileges:true"], sysctls: [net.ipv4.ip_forward=1]}
- {devices: [/dev/null, "/dev/zero:/dev/z:r"], ulimits: {nproc: 50, nofile: {soft: 10, hard: 20}}, oom_score_adj: 5}
- {tmpfs: ["/t:size=1m"], shm_size: 1gb, domainname: home}
- {dns: 10.0.0.1, dns_search: home, dns_opt: [ndots:2], extra_hosts: {a: 10.0.0.2, h: host-gateway}}
- {healthcheck: {test: "test $$A", timeout: 1500ms, retries: 2}}
- {healthcheck: {interval: 1h}}
- {healthcheck: {disable: true}}
"""
DECLARED = {
    "volumes": {"kept": {}, "outer": {"external": True, "name": "bound"}},
    "networks": {"home": {"external": True, "name": "lan"}},
    "secrets": {"word": {"file": "more.env"}},
}
SPELLINGS = ("Binds", "Mounts", "Volumes", "AttachStdin", "StdinOnce", "NetworkMode", "ConsoleSize", "MacAddress")
"""The clients fill these members differently. `describe` has their effects."""


@pytest.fixture
def machine():
    with old_machine() as (docker, host):
        docker.load("full:1", IMAGE, images.layer())
        docker.run(PREPARE)
        yield docker, host


def describe(container):
    """Return all that Docker says of a container's settings, without IDs."""
    answer = json.loads(re.sub(r"\b(?:[0-9a-f]{64}|[0-9a-f]{12})\b", "ID", json.dumps(container.inspected)))
    members = {**answer["Config"], **answer["HostConfig"], "Name": answer["Name"]}
    members |= {key: sorted(map(str, members[key] or ())) for key in ("Env", "ExtraHosts", "Ulimits")}
    members["SecurityOpt"] = set(members["SecurityOpt"] or ())
    members["Labels"] = {key: value for key, value in members["Labels"].items() if "com.docker.compose" not in key}
    members["mounts"] = {(m["Source"], m["Destination"], m["RW"], m["Propagation"]) for m in answer["Mounts"]}
    requests = members.get("Mounts") or ()
    members["tmpfs"] = [request["TmpfsOptions"] for request in requests if request.get("TmpfsOptions")]
    members["subpaths"] = {(request.get("VolumeOptions") or {}).get("Subpath") for request in requests} - {None}
    members["networks"] = {
        name: (set(endpoint["Aliases"] or ()) - {container.part}, endpoint["IPAMConfig"] or None, endpoint["MacAddress"])
        for name, endpoint in answer["NetworkSettings"]["Networks"].items()
    }
    return {key: value for key, value in members.items() if value and key not in SPELLINGS}


def describe_all(host):
    containers = (container for project in host.read_projects() for container in project.containers)
    return {(container.part, key): value for container in containers for key, value in describe(container).items()}


def fetch_all(host, folder):
    projects = host.read_projects()
    fetcher = FileFetcher(host, projects, folder)
    return [fetcher.fetch(project, project.name) for project in projects]


def write_project(docker, services):
    (docker.home / "app").mkdir(exist_ok=True)
    (docker.home / "app/more.env").write_text("MORE=1\n")
    named = {f"s{number}": {"image": "full:1", "restart": "on-failure", **keys} for number, keys in enumerate(services)}
    (docker.home / "app/compose.yaml").write_text(yaml.safe_dump({"services": named, **DECLARED}))


def test_compose_creates_the_same_container_as_docker_run(machine):
    docker, host = machine
    for number, options in enumerate(RUN_OPTIONS):
        docker.run(f"docker create --name run{number} {options.replace('IMAGE', 'full:1')}")
    before = describe_all(host)
    files = fetch_all(host, docker.home)
    assert [project.notes for project in files if project.notes[1:]] == [], "one note says that the file is generated"
    docker.run("docker rm $(docker ps -aq)")
    for project in files:
        docker.compose(project.compose.folder.name, "create")
    assert describe_all(host) == before
    docker.run("docker create --name odd --cgroupns host --gpus all full:1")
    assert list_unknown_settings(host.read_project("odd").containers[0]) == ["CgroupnsMode", "DeviceRequests"]


def test_a_file_that_says_what_runs_is_not_changed(machine, tmp_path):
    docker, host = machine
    more = [{"secrets": ["word"], "links": ["s0:first"]}, {"volumes_from": ["s7"]}]
    write_project(docker, [*yaml.safe_load(COMPOSE_KEYS), *more])
    host.run_script("cd /home/app && docker compose create")
    assert fetch_all(host, tmp_path)[0].notes == ()
    assert (tmp_path / "app/compose.yaml").read_text() == (docker.home / "app/compose.yaml").read_text()


def test_a_file_that_was_edited_since_creates_the_same_containers_again(machine):
    """Each service gets the keys of its neighbour, so that each key is both missing and too much."""
    docker, host = machine
    services = yaml.safe_load(COMPOSE_KEYS)
    write_project(docker, services)
    docker.compose("app", "create")
    docker.run("docker start app-s10-1")  # only then has each of its networks a name
    before = describe_all(host)
    write_project(docker, [*services[1:], {}])
    fetch_all(host, docker.home / "desk")
    docker.run("docker rm -f $(docker ps -aq); cp -a /home/desk/app /home")
    docker.compose("app", "create")
    docker.run("docker start app-s10-1")
    after = describe_all(host)
    assert {key: (before.get(key), after.get(key)) for key in before | after if before.get(key) != after.get(key)} == {}


def test_a_self_made_image_from_docker_run_is_found_again_and_given_back(machine):
    docker, host = machine
    docker.run("docker tag full:1 localhost/mine; docker run -d --name My_Sensor -p 81:80 -e MODE=on localhost/mine")
    path = docker.home / "home.toml"
    path.write_text(HOME + '[addresses.apps]\naddress = "192.168.1.60"\n')
    survey = DockerSurvey(path, path.read_text(), {"address": "apps"}, host, "")
    proposal = survey.propose(survey.project_names)
    survey.write_files(proposal)
    path.write_text(proposal.text)
    inventory = read_inventory(path)
    app = apps_of(inventory)["my-sensor"]
    project = host.read_project(app.origin.partition(":")[2])
    pin_images(path, inventory, app, host, project)
    assert check_settings(path, app, host, project) == []
    assert check_processors(path, inventory, app, host, project, {"pi1": docker.run("dpkg --print-architecture")}) == []
    with pytest.raises(PiclusterError, match="armhf"):
        check_processors(path, inventory, app, host, project, {"pi1": "armhf"})
    docker.run("docker network connect lan My_Sensor; docker stop My_Sensor")
    with pytest.raises(PiclusterError, match=r"networks.*My_Sensor"):
        check_settings(path, app, host, host.read_project(project.name))
    assert (choose_export_folder(host, app, project), app.project) == ("my-sensor", project.name)
    for loss in (":", "docker rm -f $(docker ps -aq); docker rmi -f $(docker images -q | sort -u)"):
        docker.run(loss)
        prepare_docker(path, inventory, app, host, project.name, "before")
        docker.up("my-sensor")
        [container] = host.read_project(project.name).containers
        assert (container.name, container.image_id) == ("My_Sensor", project.containers[0].image_id)
        assert docker.run("docker exec My_Sensor sh -c 'echo $MODE'") == "on"
