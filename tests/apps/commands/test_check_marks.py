"""A plain check mark means that the app will run and that clients reach it. Each doubt ends with its cure."""

import json

import pytest

from picluster.cli.main import main
from tests.apps.compose.folder import HOME
from tests.apps.compose.test_apps import APP, Desk

PLAIN = "✓ news can fail over, and loses about the last 10 s of its changes."
WEB = "image: a, ports: [80]"
FRONT = "\nnetworks: {front: {external: true}}"
JOB = "labels: {ofelia.job-exec.tidy.schedule: '@hourly'}"
GATEWAY = "extra_hosts: ['host.docker.internal:host-gateway']"
OTHER = '[apps.other]\ncompose = "other/compose.yml"\naddress = "news"\n'


@pytest.fixture
def desk(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("picluster.discovery.system.free_address.find_uplink", lambda: None)
    return Desk(tmp_path)


def write_service(desk, keys, more="", app="news"):
    return desk.write({f"{app}/compose.yml": f"services: {{{app}: {{{keys}}}}}{more}"})


def judge(capsys):
    assert main(["check"]) == 0
    return next(line for line in capsys.readouterr().out.splitlines() if line[1:].startswith(" news "))


@pytest.mark.parametrize(
    ("keys", "more", "mark", "words"),
    [
        ("image: my_bot, build: ., ports: [80]", "", "!", "my_bot must be in a registry"),
        ("image: ghcr.io/me/bot, build: ., ports: [80]", "", "✓", "ghcr.io/me/bot must be in a registry"),
        ("image: me/bot, build: ., ports: [80]", "", "✓", "If no registry has it"),
        ("image: me/bot, build: ., pull_policy: build, ports: [80]", "", "✓", "me/bot must be in a registry. Build it"),
        ("image: nicolargo/glances, pid: host, ports: [80]", "", "✓", "only its own processes"),
        ("image: node-exporter, pid: host, command: --collector.processes, ports: [80]", "", "✓", "only its own processes"),
        ("image: ddclient}, web: {image: a", "", "!", "it is unreachable"),
        ("image: ghcr.io/you/bot, build: 'https://example.org/you/bot.git', ports: [80]", "", "✓", "If no registry has it"),
        (f"{WEB}, volumes: ['/run/podman/podman.sock:/var/run/docker.sock']", "", "✓", "has /run/podman/podman.sock"),
        (f"{WEB}, volumes: ['/var/run/tailscale/tailscaled.sock:/ts.sock']", "", "✓", "has /var/run/tailscale/"),
        (f"{WEB}, volumes: ['/var/lib/docker/containers:/logs:ro']", "", "✓", "/var/lib/docker"),
        (f"{WEB}, labels: [sh.acme.autoload.domain=news]", "", "✓", "labels for sh.acme.autoload"),
        ("image: socket-proxy, ports: [2375], volumes: ['/run/docker.sock:/s']", "", "!", "only forwards Docker's socket"),
        *(
            (f"image: '{image}', ports: [80]", "", "✓", "an architecture that a Pi cannot run")
            for image in ("me/a:amd64-latest", "amd64/nginx", "me/a-x86_64:1")
        ),
        ("image: nextcloud/all-in-one, ports: [80], volumes: ['/run/docker.sock:/s']", "", "!", "needs Docker's socket"),
        *(
            (f"{keys}, volumes: ['/var/run/docker.sock:/s{mode}']", "", mark, words)
            for mode in ("", ":ro")
            for keys, mark, words in (
                (WEB, "!", "may not work on these Pis: news has no Docker socket"),
                ("image: gitea/act_runner", "!", "may not work"),
                ("image: a", "!", "it is unreachable"),
                ("image: ghcr.io/scanopy/scanopy/daemon, ports: [80]", "✓", "but news has no Docker socket"),
                ("image: me/daemon, ports: [80]", "!", "may not work"),
                ("image: louislam/uptime-kuma, ports: [80]", "✓", "but news has no Docker socket"),
            )
        ),
        ("image: busybox", "", "!", "it is unreachable"),
        ("image: redis", "", "!", "it is unreachable"),
        (f"{WEB}, pull_policy: never", "", "✓", "so a must be in a registry"),
        (f"{WEB}, volumes: ['./a.conf:/a.conf:ro']", "", "!", "cannot start yet: it needs news/a.conf"),
        (f"{WEB}, secrets: [key]", "\nsecrets: {key: {external: true}}", "!", "it needs home.secrets/news-key"),
        (f"{WEB}, environment: ['MODE=$MODE']", "", "✓", "MODE has no value"),
        (f"{WEB}, environment: [MODE]", "", "✓", "MODE has no value"),
        (f"{WEB}, environment: [DJANGO_ALLOWED_HOSTS=]", "", "✓", "DJANGO_ALLOWED_HOSTS is empty"),
        (f"{WEB}, environment: {{DATABASE_URL: ''}}", "", "✓", "DATABASE_URL is empty"),
        (f"{WEB}, post_start: [{{command: a}}]", "", "✓", "does not run hooks in containers"),
        *(
            (f"{WEB}, devices: [/dev/{name}]", "", "!", "is plugged in")
            for name in ("ttyUSB0", "ttyAMA0", "zigbee", "video0")
        ),
        (f"{WEB}, volumes: ['/dev/bus/usb/001/004:/dev/stick']", "", "!", "is plugged in"),
        ("image: a, ports: ['100.64.0.3:80:80']", "", "!", "it is unreachable"),
        ("image: a, ports: ['172.17.0.1:80:80']", "", "!", "it is unreachable"),
        ("image: a, ports: ['10.8.0.1:80:80', 81]", "", "✓", "at 10.8.0.1 can no longer reach it"),
        (f"{WEB}, networks: {{front: {{ipv4_address: 192.168.1.53}}}}", FRONT, "✓", "its address was 192.168.1.53"),
        (f"{WEB}, dns: [172.18.0.1]", "", "✓", "dns contains 172.18.0.1"),
        (f"{WEB}, extra_hosts: ['db:172.20.0.1']", "", "✓", "extra_hosts contains 172.20.0.1"),
        (f"{WEB}, environment: {{URL_OF_DB: 'pg://me:sesame@172.17.0.1/a'}}", "", "✓", "URL_OF_DB contains 172.17.0.1"),
        (f"{WEB}, dns: [10.5.0.1]", "\nnetworks: {default: {ipam: {config: [{subnet: 10.5.0.0/24}]}}}", "✓", "10.5.0.1"),
        (f"{WEB}, environment: {{NEXTCLOUD_TRUSTED_DOMAINS: 192.168.1.10}}", "", "✓", "there, change it to 192.168.1.60"),
        (f"{WEB}, {GATEWAY}, environment: {{UPSTREAM: 'host.docker.internal:81'}}", "", "✓", "whichever Pi runs the app"),
        (f"{WEB}, networks: [front], environment: {{DB_HOST: postgres}}", FRONT, "✓", "DB_HOST refers to postgres"),
        *(
            (f"{WEB}, environment: ['{name}={value}']", "", "✓", f"{name} refers to cache, which is not a container")
            for name, value in (
                ("REDIS_HOST", "cache"),
                ("DB_HOSTNAME", "cache"),
                ("BROKER_ADDR", "cache:1883"),
                ("QUEUE_URL", "redis://:sesame@cache/0"),
                ("API", "http://cache"),
            )
        ),
        (f"{WEB}, environment: [REDIS_HOST=cache]}}, cache: {{image: b, profiles: [more]", "", "✓", "refers to cache"),
        (f"{WEB}, labels: [my.a.enable=true, my.a.80.domain=news.example.org]", "", "✓", "add a site for news.example.org"),
        (f"{WEB}, labels: [virtual.host=news.home]", "", "✓", "add a site for news.home"),
        ("image: me/torrent-vpn, cap_add: [NET_ADMIN], ports: [80]", "", "✓", "cannot create /dev/net/tun"),
        (f"{WEB}, cap_add: [CAP_NET_ADMIN], environment: [TYPE=openvpn]", "", "✓", "cannot create /dev/net/tun"),
        (f"{WEB}, {JOB}", "", "✓", "[apps.news.timers.tidy]"),
        (f"{WEB}, {JOB}, devices: [/dev/ttyUSB0]", "", "!", "[apps.news.timers.tidy]"),
    ],
)
def test_what_may_keep_it_from_working_is_in_the_verdict(desk, capsys, keys, more, mark, words):
    write_service(desk, keys, more)
    verdict = judge(capsys)
    assert (verdict[0], words in verdict, "sesame" in verdict) == (mark, True, False), verdict


@pytest.mark.parametrize(
    ("keys", "more", "inventory", "files"),
    [
        (f"{WEB}, devices: [/dev/net/tun]", "", "", {}),
        ("image: me/bot, build: ., pull_policy: always, ports: [80]", "", "", {}),
        ("image: ghcr.io/me/bot, build: ., ports: [80]", "", "", {"home.images.json": '{"ghcr.io/me/bot": "sha256:0"}'}),
        ("image: borgmatic}, prepare: {image: busybox", "", "", {}),
        (f"{WEB}, {GATEWAY}}}, agent: {{image: b, network_mode: host", "", "", {}),
        ("image: gitea/act_runner", "", "", {}),
        ("image: me/plex-auto-languages", "", "", {}),
        (f"{WEB}, environment: [SMTP_URL=, DB_URL=sqlite:///a, ALLOWED_HOSTS=*]", "", "", {}),
        (f"{WEB}, environment: [TS_HOSTNAME=mine, SERVER=gunicorn, A=s3://bucket/a, B=sqlite://data/a.db]", "", "", {}),
        (f"{WEB}, environment: [MQTT_HOST=pi2, SMTP_HOST=mail.home, DB_HOST=localhost, SELF=http://news]", "", "", {}),
        ("image: a, network_mode: host, environment: [MQTT_HOST=nas]", "", "", {}),
        (f"{WEB}, environment: [DB_HOST=db]}}, b: {{image: b, container_name: db", "", "", {}),
        (f"{WEB}, environment: [DB_HOST=db], links: ['b:db']}}, b: {{image: b", "", "", {}),
        (f"{WEB}, environment: [DB_HOST=news-b-1]}}, b: {{image: b", "", "", {}),
        (f"{WEB}, labels: [glance.url=news.home, logs.host=news]", "", "", {}),
        *(
            (f"image: openvpn, cap_add: [NET_ADMIN{more}, ports: [80]", "", "", {})
            for more in (
                "], devices: [/dev/net/tun]",
                "], volumes: ['/dev/net:/dev/net']",
                "], privileged: true",
                ", MKNOD]",
            )
        ),
        ("image: wireguard, cap_add: [NET_ADMIN], environment: [VPN_PORT=1], ports: [80]", "", "", {}),
        (f"{WEB}, {GATEWAY}, command: 'host.docker.internal:81'}}, b: {{image: b, network_mode: host", "", "", {}),
        ("image: ddclient}, cache: {image: redis", "", "", {}),
        ("image: prom/node-exporter, pid: host, ports: [80]", "", "", {}),
        ("image: nicolargo/glances, pid: host, environment: [GLANCES_OPT=-w --disable-process], ports: [80]", "", "", {}),
        (
            f"{WEB}, environment: {{TRUSTED_PROXIES: 172.16.0.0/12, MQTT_HOST: 192.168.1.9, DOMAIN: 192.168.1.60}}",
            "",
            "",
            {},
        ),
        (f"{WEB}, {GATEWAY}, environment: {{SELF: 'host.docker.internal:80'}}", "", "", {}),
        (f"{WEB}, dns: [172.17.0.1], environment: ['MODE=$MODE', OTHER]", "", 'old_address = "192.168.1.10"\n', {}),
        (f"{WEB}, {JOB}", "", '[apps.news.timers.tidy]\nschedule = "@hourly"\ncommand = ["tidy"]\n', {}),
        (f"{WEB}, secrets: [key]", "\nsecrets: {key: {file: key}}", "", {"home.secrets/news-key": "sesame"}),
        ("image: my_bot, build: ., ports: [80]", "", '[apps.news.services.news]\nimage = "ghcr.io/me/bot:1"\n', {}),
        (
            f"{WEB}, networks: [front], environment: {{DB_HOST: postgres}}",
            FRONT,
            OTHER,
            {"other/compose.yml": "services: {postgres: {image: b, networks: [front]}}" + FRONT},
        ),
        (
            "image: a, ports: ['172.17.0.1:81:80']",
            "",
            OTHER,
            {"other/compose.yml": "services: {proxy: {image: caddy, ports: [80]}}"},
        ),
    ],
)
def test_no_doubt_is_raised_without_a_cause(desk, capsys, keys, more, inventory, files):
    write_service(desk, keys, more).keys(inventory).write(files)
    assert judge(capsys) == PLAIN


@pytest.mark.parametrize(
    ("head", "variable", "name"), [("", "", "news"), ("name: paper\n", "", "paper"), ("", "set", "set")]
)
@pytest.mark.parametrize("is_included", [False, True])
def test_compose_sets_the_name_of_the_project(desk, head, variable, name, is_included):
    text = "services: {news: {image: a, environment: {NAME: $COMPOSE_PROJECT_NAME}}}"
    desk.write({"news/part.yml": text, "news/compose.yml": head + ("include: [part.yml]" if is_included else text)})
    desk.write({"news/.env": f"COMPOSE_PROJECT_NAME={variable}" * bool(variable)})
    assert desk.services()["news"].container.environment == (("NAME", name),)


def test_a_second_server_for_one_database_is_refused(desk, capsys):
    write_service(desk, "image: postgres, volumes: ['/srv/db:/var/lib/postgresql/data']")
    desk.write({"gate/compose.yml": "include: [../news/compose.yml]\nservices: {gate: {image: a, ports: [80]}}"})
    assert main(["services", "add", "./gate", "--yes"]) == 2
    assert "would run the same program on the same files" in " ".join(capsys.readouterr().err.split())
    assert desk.path.read_text() == HOME + APP


@pytest.mark.parametrize(
    ("socket", "step"), [("docker.sock", "services remove tool"), ("podman/podman.sock", "picluster up")]
)
def test_up_is_not_advised_for_a_mere_tool_for_docker(desk, capsys, socket, step):
    write_service(desk, f"image: portainer-ce, ports: [80], volumes: ['/run/{socket}:/var/run/docker.sock']", app="tool")
    assert main(["services", "add", "./tool", "--yes"]) == 0
    output = " ".join("".join(capsys.readouterr()).split())
    assert [words for words in ("services remove tool", "picluster up", "podman.socket") if words in output] == [step]


@pytest.mark.parametrize(("port", "words"), [("3001:3000", "set it up at port 3001"), ("53:53", "but dns needs port")])
def test_a_setup_page_is_named_where_it_is_open(desk, capsys, port, words):
    write_service(desk, f"image: adguard/adguardhome, ports: ['{port}']", app="dns")
    assert main(["services", "add", "./dns", "--yes"]) == 0
    assert words in " ".join(capsys.readouterr().out.split())


@pytest.mark.parametrize(
    ("regex", "is_site"),
    [
        ("https://(.*)/.well-known/(card|cal)dav", True),
        (r"^/\.well-known/ca(l|rd)dav", True),
        ("https://(.*)/admin", False),
        ("/.well-known/caldav|/admin", False),
    ],
)
def test_only_a_redirect_below_well_known_is_no_guard(desk, regex, is_site):
    labels = ["routers.a.rule=Host(`a.home`)", "routers.a.middlewares=m", f"middlewares.m.redirectregex.regex={regex}"]
    write_service(desk, f"{WEB}, labels: {json.dumps([f'traefik.http.{label}' for label in labels])}", app="cloud")
    assert main(["services", "add", "./cloud", "--yes"]) == 0
    assert ('[sites."a.home"]' in desk.path.read_text()) is is_site


@pytest.mark.parametrize(("port", "is_warned"), [("53:53/udp", False), ("53:53", True), ("127.0.0.1:53:53/udp", True)])
def test_a_router_for_a_published_port_needs_no_warning(desk, capsys, port, is_warned):
    labels = "traefik.udp.routers.a.entrypoints: dns, traefik.udp.services.a.loadbalancer.server.port: 53"
    write_service(desk, f"image: a, ports: ['{port}'], labels: {{{labels}}}", app="dns")
    assert main(["services", "add", "./dns", "--yes"]) == 0
    assert ("Publish port 53" in " ".join(capsys.readouterr().out.split())) is is_warned


def test_the_sites_of_one_app_share_a_warning(desk, capsys):
    write_service(desk, f"{WEB}, labels: ['traefik.http.routers.a.rule=Host(`a.home`) || Host(`b.home`)']", app="wiki")
    assert main(["services", "add", "./wiki", "--yes"]) == 0
    assert "! a.home, b.home will be open to your whole network" in capsys.readouterr().out


@pytest.mark.parametrize(("variables", "is_doubted"), [("{}", True), ("{UPSTREAM: 10.5.0.3}", False)])
def test_a_fixed_address_that_the_file_does_not_use_may_be_in_other_settings(desk, capsys, variables, is_doubted):
    resolver = "image: b, networks: {default: {ipv4_address: 10.5.0.3}}"
    desk.write({"news/compose.yml": f"services: {{news: {{{WEB}, environment: {variables}}}, dns: {{{resolver}}}}}"})
    assert ("no container is at 10.5.0.3" in judge(capsys)) is is_doubted


@pytest.mark.parametrize("has_proxy", [False, True])
def test_one_open_port_does_not_hide_programs_that_wait_for_a_proxy(desk, capsys, has_proxy):
    write_service(desk, "image: caddy, ports: [80], networks: [front]" if has_proxy else WEB, FRONT)
    services = "torrent: {image: a, ports: [6881]}, player: {image: b, expose: [8096], ports: [2222], networks: [front]}"
    desk.write({"media/compose.yml": f"services: {{{services}}}{FRONT}"})
    assert main(["services", "add", "./media", "--yes"]) == 0
    assert ("uses the exposed ports of player" in capsys.readouterr().out) is not has_proxy


def test_a_folder_in_the_place_of_a_file_is_doubted(desk, capsys):
    write_service(desk, f"{WEB}, volumes: ['./settings:/etc/caddy/Caddyfile']").write({"news/settings/other": ""})
    assert "the folder settings is mounted as /etc/caddy/Caddyfile" in judge(capsys)


@pytest.mark.parametrize(
    ("keys", "is_job"), [("", True), (", expose: [9100]", False), (", networks: {default: {aliases: [metrics]}}", False)]
)
def test_a_server_that_restarts_on_failure_is_not_called_one_off(desk, capsys, keys, is_job):
    write_service(desk, f"image: a, restart: on-failure{keys}", app="side")
    assert main(["services", "add", "./side", "--yes"]) == 0
    assert ("one-shot container runs again" in capsys.readouterr().out) is is_job


def test_a_file_whose_services_are_commented_out_is_still_a_compose_file(desk, capsys):
    desk.write({"side/compose.yml": "services: {}\n"})
    assert main(["services", "add", "./side", "--yes"]) == 2
    assert "it has no services. Add one" in " ".join(capsys.readouterr().err.split())


@pytest.mark.parametrize(("ports", "is_doubted"), [("[6881]", True), ("[6881, '81:8080']", False)])
def test_a_web_port_in_a_variable_counts_as_exposed(desk, capsys, ports, is_doubted):
    write_service(desk, f"image: a, ports: {ports}, environment: [WEBUI_PORT=8080], networks: [front]", FRONT, app="side")
    assert main(["services", "add", "./side", "--yes"]) == 0
    assert ("uses the exposed ports of side" in capsys.readouterr().out) is is_doubted


@pytest.mark.parametrize(("tool", "is_advised"), [("traefik:3", False), ("watchtower", True)])
def test_what_is_left_of_a_proxy_is_not_told_to_add_that_proxy(desk, capsys, tool, is_advised):
    keys = f"image: '{tool}', volumes: ['/run/docker.sock:/s']}}, demo: {{image: a, networks: [front]"
    write_service(desk, keys, FRONT, app="side")
    assert main(["services", "add", "./side", "--yes"]) == 0
    output = " ".join(capsys.readouterr().out.split())
    assert ("it is unreachable" in output, "add the proxy" in output) == (True, is_advised)


@pytest.mark.parametrize(
    ("name", "is_there", "is_doubted"),
    [("login.json", False, True), ("login.xml", False, True), ("login.json", True, False), ("data", False, False)],
)
def test_a_missing_file_is_named_even_if_it_may_be_written(desk, capsys, name, is_there, is_doubted):
    write_service(desk, f"{WEB}, volumes: ['./{name}:/app/{name}']", app="side")
    desk.write({f"side/{name}": "{}"} if is_there else {})
    assert main(["services", "add", "./side", "--yes"]) == 0
    assert (f"but there is no {name}" in " ".join(capsys.readouterr().out.split())) is is_doubted


@pytest.mark.parametrize(
    ("keys", "is_doubted"),
    [
        ("image: cloudflared, command: 'run --token ${MY_TOKEN}'", True),
        (f"{WEB}, entrypoint: [a, '--key=$MY_TOKEN']", True),
        ("image: cloudflared, environment: ['TUNNEL_TOKEN=$MY_TOKEN']", True),
        ("image: mariadb, ports: [3306], volumes: ['./db:/db'], env_file: .env", True),
        ("image: postgres, ports: [5432], volumes: ['./db:/db'], env_file: .env", False),
        (f"{WEB}, env_file: .env, command: 'a $FLAGS ${{MY_TOKEN:-}} $$MY_TOKEN'", False),
    ],
)
def test_an_empty_secret_is_doubted_where_a_program_needs_it(desk, capsys, keys, is_doubted):
    write_service(desk, keys).write({"news/.env": "MY_TOKEN=\nMYSQL_ROOT_PASSWORD=\nFLAGS=\n"})
    verdict = judge(capsys)
    assert (verdict[0], " is empty" in verdict) == ("✓", is_doubted), verdict


@pytest.mark.parametrize(
    ("value", "text", "is_doubted"), [("$UPS", "", True), ("$UPS", "TZ=UTC", False), ("${UPS:-a}", "", False)]
)
def test_an_env_file_without_any_value_is_taken_for_a_template(desk, capsys, value, text, is_doubted):
    write_service(desk, f"{WEB}, environment: ['A={value}']").write({"news/.env": f"UPS=\nLOGIN=\n{text}"})
    assert ("UPS is empty, like all variables in .env" in judge(capsys)) is is_doubted


def test_a_middleware_of_a_service_that_has_to_be_built_is_found(desk, capsys):
    guard = "traefik.enable=true, traefik.http.middlewares.m.ipallowlist.sourcerange=10.0.0.0/8"
    router = "'traefik.http.routers.a.rule=Host(`a.home`)', traefik.http.routers.a.middlewares=m"
    write_service(desk, f"{WEB}, labels: [{router}]}}, bot: {{build: ., labels: [{guard}]", app="side")
    assert main(["services", "add", "./side", "--yes"]) == 0
    assert 'allow = ["10.0.0.0/8"]' in desk.path.read_text()
    assert "cannot become a site" not in capsys.readouterr().out


@pytest.mark.parametrize("mount", ["${DISK}:/d", "$DISK:$DISK"])
def test_an_empty_variable_is_named_as_the_cause_of_a_mount_without_a_source(desk, capsys, mount):
    write_service(desk, f"{WEB}, volumes: ['{mount}']", app="side").write({"side/.env": "DISK="})
    assert main(["services", "add", "./side", "--yes"]) == 2
    error = " ".join(capsys.readouterr().err.split())
    assert ("DISK has no value" in error, "./config" in error) == (True, False)


def test_a_broken_link_to_the_variables_is_called_that(desk, capsys):
    write_service(desk, WEB, app="side")
    (desk.path.parent / "side/.env").symlink_to("../.env")
    assert main(["services", "add", "./side", "--yes"]) == 2
    assert "is a broken link to ../.env" in " ".join(capsys.readouterr().err.split())
