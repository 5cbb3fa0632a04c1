"""Each key of a service in a compose file: what it becomes, and what is said of it."""

import pytest

from picluster.core.model.containers import mounted_file_path
from picluster.errors import InventoryError
from tests.apps.compose.folder import converted, said, service


@pytest.mark.parametrize(
    ("keys", "expected"),
    [
        ("command: run --name 'my home'", {"command": ["run", "--name", "my home"]}),
        ('command: ["run", "a b"]', {"command": ["run", "a b"]}),
        (r"""command: a \n "b\dc" '\n' \; `d e` ''""", {"command": ["a", "\n", "bdc", "\\n", ";", "`d e`", ""]}),
        ("command: serve 2>log && rest", {"command": ["serve"]}),
        ("entrypoint: /run.sh", {"options": ['--entrypoint=["/run.sh"]']}),
        ('ports: ["8080:80", 53:53/udp, "0.0.0.0:81:81"]', {"ports": ["8080:80", "53/udp", "81"]}),
        ('ports: ["7000-7002:8000-8002", "23:23"]', {"ports": ["7000:8000", "7001:8001", "7002:8002", "23"]}),
        ('ports: ["127.0.0.1:80:80"]', {"options": ["--publish=127.0.0.1:80:80/tcp"]}),
        ('ports: ["10000-20000:10000-20000/udp"]', {"options": ["--publish=10000-20000:10000-20000/udp"]}),
        ("ports:\n  - {target: 80, published: 8080, protocol: udp, mode: host}", {"ports": ["8080:80/udp"]}),
        ('network_mode: host\nports: ["8080:80"]', {"network": "host", "ports": ["80"]}),
        ("volumes: [./data:/data, ./config/:/config/:ro]", {"volumes": ["app-data:/data", "app-config:/config:ro"]}),
        ("volumes: ['.:/all:z']", {"volumes": ["app:/all"]}),
        ("volumes: [/etc/localtime:/etc/localtime:ro]", {"volumes": ["/etc/localtime:/etc/localtime:ro"]}),
        ("volumes: [/mnt/media:/media]", {"volumes": ["app-media:/media"]}),
        ("volumes: ['/:/host:ro,rslave']", {"options": ["--volume=/:/host:ro,rslave"]}),
        ("volumes: [/cache]", {"volumes": ["app-cache:/cache"]}),
        ("volumes:\n  - {type: bind, source: ./a, target: /a, read_only: true}", {"volumes": ["app-a:/a:ro"]}),
        ("volumes:\n  - {type: tmpfs, target: /a, tmpfs: {size: 64m}}", {"options": ["--tmpfs=/a:size=64m"]}),
        ("environment: [A=b=c, E=]", {"environment": {"A": "b=c", "E": ""}}),
        (
            "environment: {PUID: 1000, ON: yes, discovery.type: x}",
            {"environment": {"PUID": "1000", "ON": "yes", "discovery.type": "x"}},
        ),
        ("devices: [/dev/ttyACM0]", {"devices": ["/dev/ttyACM0"]}),
        ("devices: ['/dev/a:/dev/a:rwm']", {"devices": ["/dev/a"]}),
        ("devices: ['/dev/a:/dev/b']", {"devices": ["/dev/a"], "options": ["--device=/dev/a:/dev/b"]}),
        ("stop_grace_period: 1m30s", {"stop_s": 92}),
        ("mem_limit: 1.5g", {"options": ["--memory=1.5g"]}),
        ("cpus: 0.5\npids_limit: 5", {"options": ["--cpus=0.5", "--pids-limit=5"]}),
        ("volumes:\n  - {type: tmpfs, target: /a, tmpfs: {mode: 1023}}", {"options": ["--tmpfs=/a:mode=1777"]}),
        ("volumes: [./settings:/.config]", {"volumes": ["app-settings:/.config"]}),
        ("volumes: [/opt/a/Caddyfile:/Caddyfile]", {"volumes": ["/opt/a/Caddyfile:/Caddyfile"]}),
        ("volumes: [/opt/a/site:/etc/site.conf]", {"volumes": ["/opt/a/site:/etc/site.conf"]}),
        (
            "deploy: {resources: {limits: {memory: 512M}, reservations: {memory: 256M}}}",
            {"memory_mb": 256, "options": ["--memory=512M"]},
        ),
        ("entrypoint: []", {"options": ["--entrypoint="]}),
        ("cap_add: [NET_ADMIN]\ncap_drop: ALL", {"options": ["--cap-add=NET_ADMIN", "--cap-drop=ALL"]}),
        ("privileged: true\nread_only: false", {"options": ["--privileged"]}),
        ("init: true", {"options": ["--init"]}),
        ("user: 1000:1000\nhostname: a\nworking_dir: /b", {"options": ["--hostname=a", "--user=1000:1000", "--workdir=/b"]}),
        ("dns: 1.1.1.1\ntmpfs: [/run, /tmp]", {"options": ["--dns=1.1.1.1", "--tmpfs=/run", "--tmpfs=/tmp"]}),
        ("extra_hosts: ['nas:192.168.1.2', 'v6=[::1]']", {"options": ["--add-host=nas:192.168.1.2", "--add-host=v6:::1"]}),
        ("extra_hosts: {node: host-gateway}", {"options": ["--add-host=node:10.88.0.1"]}),
        ("sysctls: {net.core.somaxconn: 1024}", {"options": ["--sysctl=net.core.somaxconn=1024"]}),
        ("labels: ['a.b=c d']\nshm_size: 128mb", {"options": ["--label=a.b=c d", "--shm-size=128m"]}),
        ("security_opt: ['no-new-privileges:true']", {"options": ["--security-opt=no-new-privileges"]}),
        ("security_opt: ['apparmor:unconfined']", {"options": ["--security-opt=apparmor=unconfined"]}),
        ("ulimits: {nofile: {soft: 1, hard: 2}, nproc: 3}", {"options": ["--ulimit=nofile=1:2", "--ulimit=nproc=3:3"]}),
        ("group_add: [dialout]\nipc: host", {"options": ["--ipc=host", "--group-add=dialout"]}),
        ("restart: always\ncontainer_name: a\nexpose: [80]\nattach: true", {}),
    ],
)
def test_a_key_is_carried_over(keys, expected):
    found, imported = service(keys)
    assert found == expected
    assert imported.left == ()


@pytest.mark.parametrize(
    ("test", "check"),
    [
        ('["CMD", "curl", "-fsS", "http://localhost:80/health?a=1"]', {"http": "http://127.0.0.1:8080/health?a=1"}),
        ('["CMD-SHELL", "wget -q --spider http://127.0.0.1/ || exit 1"]', {"http": "http://127.0.0.1:8080/"}),
        ("curl --fail localhost > /dev/null 2>&1 || exit 1", {"http": "http://127.0.0.1:8080/"}),
        ("curl http://localhost", {"tcp": 8080}),  # which any answer satisfies
        ("wget --no-check-certificate https://localhost:443", {"http": "https://127.0.0.1:8443/"}),
        ('["CMD", "nc", "-z", "localhost", "80"]', {"tcp": 8080}),
        ("curl -f http://localhost:81", None),  # which is not open on the node
        ("curl -f http://localhost | grep fine", None),
        ("curl -f http://example.org", None),
        ("curl -fu me:sesame http://localhost", None),
        ("curl -f http://me:sesame@localhost", None),
        ("wget --header=Host:a http://localhost", None),
        ("pg_isready -U postgres", None),
        ('["NONE"]', None),
    ],
)
def test_a_health_check_asks_the_same_from_the_node(test, check):
    keys = f'ports: ["8080:80", "8443:443"]\nhealthcheck:\n  test: {test}\n  interval: 1m\n  retries: 2'
    found, imported = service(keys)
    assert found.get("check") == (None if check is None else {**check, "every_s": 60, "timeout_s": 30, "failures": 2})
    assert bool(said(imported.changed)) is (check is None and "NONE" not in test)


@pytest.mark.parametrize(
    ("keys", "says"),
    [
        ("build: .", "4: services.app.build: only the images of apps are built"),
        (
            "volumes: [/var/run/docker.sock:/var/run/docker.sock]",
            "4: services.app.volumes.0: nodes run Podman and have no Docker socket",
        ),
        ("platform: linux/amd64", "4: services.app.platform: a Pi cannot run linux/amd64"),
        ("cpu_quota: 5000", "4: services.app.cpu_quota: picluster does not support this limit"),
        ("pid: host", "4: services.app.pid: each container sees only its own processes"),
        ("network_mode: mine", "4: services.app.network_mode: picluster does not support the network mine"),
        ("restrat: always", '4: services.app.restrat: picluster does not recognise "restrat"'),
        ("environment: [FROM_SHELL]", "4: services.app.environment.FROM_SHELL: Compose takes its value from your shell"),
        ("security_opt: [seccomp=my.json]", "4: services.app.security_opt: the profile is a file on another machine"),
        (
            "deploy: {resources: {reservations: {devices: [{capabilities: [gpu]}]}}}",
            "4: services.app.deploy.resources.reservations.devices: a Pi has no",
        ),
        ("healthcheck: {test: NONE, tset: a}", '4: services.app.healthcheck.tset: picluster does not recognise "tset"'),
    ],
)
def test_what_is_not_carried_over_is_named_with_its_line(keys, says):
    _, imported = service(keys)
    [note] = said(imported.left)
    assert note.startswith(says)
    assert imported.left[0].fix


@pytest.mark.parametrize(
    ("keys", "says"),
    [
        ('ports: ["80"]', "Compose would choose any free port"),
        ('ports: ["192.168.1.5:80:80"]', "it is open only to containers on the same Pi"),
        ('restart: "no"', "restarts a service whenever it exits"),
        ("deploy: {replicas: 3}", "Compose starts 3 instances"),
        ("volumes: ['/etc/timezone:/etc/timezone:ro']", "Debian 13 has no /etc/timezone"),
        ("environment: {MAIL: '${MAIL}'}", "MAIL has no value, so it is empty"),
        ("volumes: [../media:/media]", "../media becomes a volume private to these services"),
        ("command: [sh, -c, 'serve postgres://me:sesame@db']", "a password appears in the command"),
        ("command: prepare && serve", "everything from & onwards is dropped"),
        ("command: serve --token abc", "a password appears in the command"),
    ],
)
def test_what_works_differently_is_said(keys, says):
    _, imported = service(keys)
    [note] = imported.changed
    assert says in note.wrong


@pytest.mark.parametrize(
    ("keys", "line", "says"),
    [
        ("ports: [http]", 4, "this is not a port"),
        ('ports: ["1-3:1-2"]', 4, "this is not a port"),
        ("ports: [[80]]", 4, "expected a single value"),
        ("volumes: [data:/data]", 4, 'no volume "data"'),
        ("volumes: ['<path>:/data']", 4, "neither a path nor a volume"),
        ("volumes: [./data:data]", 4, "not a path in the container"),
        ("stop_grace_period: soon", 4, "this is not a duration"),
        ("shm_size: big", 4, "this is not a size"),
        ("healthcheck: off", 4, "expected keys with values"),
        ("command: 'say \"a'", 4, "a quote is not closed"),
        ("command: say (a)", 4, "a parenthesis"),
        ("env_file: db.env", 4, "the file db.env does not exist"),
        ("environment:\n  ONE: 1\n  TWO: ${TWO:?}", 6, "TWO has no value"),
        ("volumes: ['${DATA}:/data']", 4, "DATA has no value"),
        ("mem_limit: much", 4, "not a valid limit"),
        ("depends_on: [db]", 4, 'no service "db"'),
        ("configs: [a]", 4, "the file has no a under configs"),
    ],
)
def test_mistakes_are_refused_with_their_line(keys, line, says):
    with pytest.raises(InventoryError) as caught:
        service(keys)
    [mistake] = caught.value.mistakes
    assert mistake.line == line
    assert says in mistake.wrong


def test_passwords_are_in_no_inventory():
    keys = """\
env_file: [db.env]
environment:
  DB_PASSWORD: open sesame
  API_KEY: ${KEY}
  DATABASE_URL: postgres://app:sesame@db/app
  PASSWORD_FILE: /run/secrets/a
  RANDOM_ROOT_PASSWORD: "yes"
  KEYBOARD: de"""
    found, imported = service(keys, {".env": "KEY=sesame\n", "db.env": "WEBPASSWORD='sesame'\nUSER=app\nKEYBOARD=us\n"})
    assert found["environment"] == {
        "KEYBOARD": "de",
        "PASSWORD_FILE": "/run/secrets/a",
        "RANDOM_ROOT_PASSWORD": "yes",
    }
    assert found["secrets"] == {"/run/secrets/app.env": "app.env"}
    assert found["options"] == [f"--env-file={mounted_file_path('app', '/run/secrets/app.env')}"]
    assert imported.secrets["app.env"].splitlines() == [
        "WEBPASSWORD=sesame",
        "USER=app",
        "DB_PASSWORD=open sesame",
        "API_KEY=sesame",
        "DATABASE_URL=postgres://app:sesame@db/app",
    ]


def test_files_beside_the_compose_file_come_with_the_inventory():
    files = {"nginx.conf": "server {}", "conf.d/": "", "../shared/a.yml": "a: 1"}
    keys = (
        "volumes: [./nginx.conf:/etc/nginx.conf:ro, ./conf.d:/etc/conf.d, ../shared/a.yml:/a.yml:ro, ./gone.yml:/g.yml:ro]"
    )
    found, imported = service(keys, files)
    assert found["volumes"] == ["app-conf-d:/etc/conf.d"]
    assert found["files"] == {"/etc/nginx.conf": "app/nginx.conf", "/a.yml": "shared/a.yml", "/g.yml": "app/gone.yml"}
    assert imported.files == {}, "all are below the inventory's folder already"
    assert said(imported.left) == ["4: services.app.volumes.3: gone.yml does not exist"]


def test_a_file_that_only_its_owner_may_read_is_a_secret():
    found, imported = service("volumes: [./tls/my.key:/my.key:ro]", {"tls/my.key": "sesame"})
    assert found == {"secrets": {"/my.key": "app-tls-my-key"}}
    assert (imported.files, imported.secrets) == ({}, {"app-tls-my-key": "sesame"})


def test_configs_and_secrets_of_the_file_are_files():
    more = """\
configs:
  rules: {content: "a: 1"}
secrets:
  password: {file: ./password.txt}
  gone: {file: ./gone.txt}
"""
    keys = "configs: [{source: rules, target: /etc/rules.yml}]\nsecrets: [password, gone]"
    found, imported = service(keys, {"password.txt": "sesame"}, more)
    assert found["files"] == {"/etc/rules.yml": "app/rules"}
    assert found["secrets"] == {"/run/secrets/password": "app-password", "/run/secrets/gone": "app-gone"}
    assert imported.files == {"app/rules": "a: 1"}
    assert imported.secrets == {"app-password": "sesame"}
    assert said(imported.left) == ["5: services.app.secrets: ./gone.txt does not exist"]


def test_all_mistakes_are_reported_at_once():
    with pytest.raises(InventoryError) as caught:
        converted("services:\n  a:\n    image: ${A}\n    ports: [x]\n  b:\n    restart: always\n")
    assert [mistake.line for mistake in caught.value.mistakes] == [3, 4, 5]


def test_a_command_keeps_its_empty_words_and_its_lines():
    assert service('command: [run, --save, "", "one\\ntwo"]')[0]["command"] == ["run", "--save", "", "one\ntwo"]


def test_files_of_variables_use_earlier_ones_unless_they_are_raw():
    files = {"a.env": "A=a", "b.env": "B=$A", "c.env": "C=$A #c"}
    _, imported = service("env_file: [a.env, b.env, {path: c.env, format: raw}]", files)
    assert imported.secrets["app.env"] == "A=a\nB=a\nC=$A #c\n"


@pytest.mark.parametrize(
    ("keys", "says"), [("ports: ['22:22']", "SSH"), (f"stop_grace_period: {'1' * 60}x", "not a duration")]
)
def test_what_cannot_work_is_refused(keys, says):
    with pytest.raises(InventoryError, match=says):
        service(keys)


@pytest.mark.parametrize(
    "value", ["mysql://me:ses/ame@db", "me:sesame@tcp(db:3306)/app", "Host=db;Password=sesame", "https://a/?token=sesame"]
)
def test_a_password_within_a_value_goes_to_the_secrets(value):
    found, imported = service(f"environment: {{TO: '{value}'}}")
    assert "environment" not in found
    assert imported.secrets == {"app.env": f"TO={value}\n"}


def test_a_config_keeps_its_mode_and_one_with_a_password_is_a_secret():
    more = "configs:\n  run: {content: 'exit 0'}\n  login: {content: 'key ${API_KEY}'}\n"
    found, imported = service("configs: [{source: run, mode: 0755}, login]", {".env": "API_KEY=sesame"}, more)
    assert (imported.files, imported.executables) == ({"app/run": "exit 0"}, {"app/run": 0o755})
    assert imported.secrets == {found["secrets"]["/login"]: "key sesame"}


@pytest.mark.parametrize("line", ["depends_on: db", "networks: back", "ulimits: 5", "ulimits: [nofile]"])
def test_a_value_of_the_wrong_kind_is_ignored_with_a_warning(line):
    keys, imported = service(line)
    assert keys == service("")[0]
    assert [note.key for note in imported.left] == [f"services.app.{line.partition(':')[0]}"]
