"""`add` and `check` state facts. A check mark means that an app's placement and data allow a failover, and no more."""

import json
import random

import pytest

from picluster.cli.main import main
from tests.apps.compose.folder import HOME
from tests.apps.compose.test_apps import APP, Desk
from tests.apps.routes.homes import PROXY

PLAIN = "✓ news can fail over, and loses about the last 10 s of its changes."
WEB = "image: a, ports: [80]"
FRONT = "\nnetworks: {front: {external: true}}"
ADD = ["services", "add", "./news", "--yes", "--set=address=192.168.1.60", "--set=keep=10 s"]
PAGES = "\nvolumes: {pages: {external: true}}"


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


def add(desk, capsys):
    """Add news anew, and return the lines. Its verdict is always that of `check`."""
    desk.write({"home.toml": HOME})
    assert main(ADD) == 0
    lines = capsys.readouterr().out.splitlines()
    assert lines[-1] == judge(capsys)
    return lines


@pytest.mark.parametrize(
    ("keys", "more", "mark", "words"),
    [
        ("image: my_bot, build: ., ports: [80]", "", "!", "cannot be built because Dockerfile does not exist"),
        (f"{WEB}, volumes: ['/run/podman/podman.sock:/var/run/docker.sock']", "", "✓", "has /run/podman/podman.sock"),
        (f"{WEB}, volumes: ['/var/run/tailscale/tailscaled.sock:/ts.sock']", "", "✓", "has /var/run/tailscale/"),
        ("image: socket-proxy, ports: [2375], volumes: ['/run/docker.sock:/s']", "", "!", "only forwards Docker's socket"),
        ("image: nextcloud/all-in-one, ports: [80], volumes: ['/run/docker.sock:/s']", "", "!", "needs Docker's socket"),
        ("image: portainer-ce, command: '-H tcp://api:2375', networks: [front]", FRONT, "!", "manages Docker"),
        (f"{WEB}, volumes: ['./a.conf:/a.conf:ro']", "", "!", "cannot start yet: it needs news/a.conf"),
        (f"{WEB}, secrets: [key]", "\nsecrets: {key: {external: true}}", "!", "it needs home.secrets/news-key"),
        *(
            (f"{WEB}, devices: [/dev/{name}]", "", "!", "is plugged in")
            for name in ("ttyUSB0", "ttyACM1", "ttyAMA0", "serial/by-id/usb-a", "hidraw0", "bus/usb/001/004")
        ),
        *(
            (f"{WEB}, devices: [/dev/{name}]", "", "✓", f"if each of its Pis has /dev/{name}.")
            for name in ("input", "dri", "zigbee", "video0")
        ),
        *((f"{WEB}, volumes: ['{path}:/d']", "", "✓", f"but {path} has only the") for path in ("/dev", "/dev/bus/usb")),
        ("image: a, ports: ['10.8.0.1:80:80', 81]", "", "✓", "but port 80 is no longer open at 10.8.0.1"),
        (f"{WEB}, networks: {{front: {{ipv4_address: 192.168.1.53}}}}", FRONT, "✓", "its address was 192.168.1.53"),
        (f"{WEB}, volumes: ['pages:/p:ro']", PAGES, "!", "its external volume pages would be a new, empty folder"),
        (f"{WEB}, volumes: ['/srv/music:/m:ro']", "", "!", "it only reads /srv/music, which would be a new, empty folder"),
        (f"{WEB}, volumes: ['/srv/music:/m:ro', '/srv/music/new:/n']", "", "✓", "can fail over"),
    ],
)
def test_what_is_certain_of_its_placement_and_data_is_in_the_verdict(desk, capsys, keys, more, mark, words):
    verdict = add(write_service(desk, keys, more), capsys)[-1]
    assert (verdict[0], words in verdict) == (mark, True), verdict


@pytest.mark.parametrize(
    ("keys", "more", "note"),
    [
        ("image: me/bot, build: ., ports: [80]", "", "me/bot cannot be built from the files here"),
        (f"{WEB}, pull_policy: never", "", "so a must be in a registry"),
        (f"{WEB}, pid: host", "", "only its own processes"),
        (f"{WEB}, volumes: ['/var/lib/docker/containers:/logs:ro']", "", "do not have /var/lib/docker"),
        (f"{WEB}, volumes: ['/var/run/docker.sock:/s']", "", "no Docker socket"),
        (f"{WEB}, volumes: ['/data/none/films:/films']", "", "must fit on its Pis: /data/none/films"),
        (f"{WEB}, volumes: ['./login.json:/login.json']", "", "It mounts login.json, which this computer does not have"),
        (f"{WEB}, volumes: ['pages:/p']", "\nvolumes: {pages: }", "replicated pages"),
        (f"{WEB}, environment: ['MODE=$MODE']", "", "MODE has no value"),
        (f"{WEB}, environment: [MODE]", "", "takes its value from your shell"),
        (f"{WEB}, post_start: [{{command: a}}]", "", "does not run hooks in containers"),
        (f"{WEB}, labels: [my.a.enable=true, my.a.domain=a.example.org]", "", "labels for my.a. They have no effect"),
        (f"{WEB}, labels: [ofelia.job-exec.tidy.schedule=@hourly]", "", "Define its jobs as timers"),
        (f"{WEB}, dns: [172.18.0.1]", "", "172.18.0.1 is in a Docker network"),
        (f"{WEB}, command: 10.5.0.1", "\nnetworks: {default: {ipam: {config: [{subnet: 10.5.0.0/24}]}}}", "10.5.0.1 is in"),
        (
            "image: postgres, volumes: ['./db:/db'], networks: [front]",
            FRONT,
            "no port open to your network shared network front",
        ),
        ("image: a, ports: ['127.0.0.1:1883:1883']", "", "it is open only to programs on the Pi itself"),
        ("image: a, network_mode: host", "", "any port that it opens on the host network"),
        ("image: traefik, ports: [80]", "", "port 80"),
    ],
)
def test_other_facts_are_stated_and_leave_the_verdict_alone(desk, capsys, keys, more, note):
    lines = add(write_service(desk, keys, more), capsys)
    said = " ".join(" ".join(lines).split())
    assert (lines[-1], note in said, "add a site" in said.lower()) == (PLAIN, True, False), said


@pytest.mark.parametrize("image", ["a", "postgres", "me/torrent-vpn", "me/a-amd64"])
def test_names_and_values_of_variables_change_no_word(desk, capsys, image):
    names = ("DB_HOST", "DATABASE_URL", "TRUSTED_DOMAINS", "POSTGRES_PASSWORD", "WEBUI_PORT", "DOCKER_HOST", "TYPE")
    values = ("", "cache", "redis://cache:6379", "192.168.1.10", "172.17.0.1", "172.16.0.0/12", "8080", "openvpn")
    keys = "ports: [80], cap_add: [NET_ADMIN], volumes: ['./data:/data'], networks: [front]"
    expected = add(write_service(desk, f"image: a, {keys}", FRONT), capsys)
    variables = json.dumps(dict.fromkeys(names, "${VALUE}"))
    write_service(desk, f"image: {image}, {keys}, command: 'a --token=${{TOKEN}}', environment: {variables}", FRONT)
    for value in values:
        assert add(desk.write({"news/.env": f"VALUE={value}\nTOKEN=\n"}), capsys) == expected, value


def test_add_and_check_list_the_same_facts(desk, capsys):
    ports = "['8080:80', '53:53/udp', '7000-7100:7000-7100', '127.0.0.1:81:81']"
    mounts = "['./data:/data', 'cache:/cache', '/mnt/nas/films:/films', '/etc/localtime:/etc/localtime:ro']"
    keys = f"image: a, ports: {ports}, volumes: {mounts}, devices: [/dev/dri]"
    write_service(desk, keys, "\nvolumes: {cache: {}}").write({"home.toml": HOME})
    facts = (
        "runs on pi1 or pi2 address 192.168.1.60, ports 8080, 53/udp, 7000-7100 replicated ./data, cache "
        "not replicated /mnt/nas/films needs /dev/dri, /mnt/nas/films"
    )
    for words in ([*ADD, "--set=shares=/mnt/nas"], ["check"]):
        assert main(words) == 0
        assert facts in " ".join(capsys.readouterr().out.split())


def test_data_on_one_pi_is_not_called_replicated(desk, capsys):
    write_service(desk, f"{WEB}, volumes: ['./data:/data']").write({"home.toml": HOME})
    assert main([*ADD, "--set=nodes=pi1"]) == 0
    assert "runs on pi1 address 192.168.1.60, port 80 not replicated ./data" in " ".join(capsys.readouterr().out.split())


@pytest.mark.parametrize("option", ["--dry-run", "--verbose", "--yes"])
def test_the_new_sections_are_quoted_on_request(desk, capsys, option):
    write_service(desk, WEB).write({"home.toml": HOME})
    assert main([*ADD, option]) == 0
    assert ("[apps.news]" in capsys.readouterr().out) is (option != "--yes")


@pytest.mark.parametrize("size", [10, 3_000_000])
def test_a_copy_is_promised_whatever_its_size(desk, capsys, size):
    write_service(desk, f"{WEB}, volumes: ['./public:/www:ro']").write({"news/public/photo.jpg": ""})
    (desk.folder / "news/public/photo.jpg").write_bytes(random.Random(0).randbytes(size))
    assert ["the Pis get a copy of it" in line for line in add(desk, capsys) if "news/public" in line] == [True]


def test_a_volume_that_another_app_writes_is_shared_without_a_reservation(desk, capsys):
    write_service(desk, f"{WEB}, volumes: ['pages:/p']", "\nvolumes: {pages: {name: pages}}", app="wiki")
    write_service(desk, "image: a, volumes: ['pages:/p:ro']", PAGES).write({"home.toml": HOME})
    assert main(["services", "add", "./wiki", *ADD[3:]]) == main(["services", "add", "./news", "--yes"]) == 0
    said = capsys.readouterr().out
    assert ("still shared with wiki" in said, "private" in said, ", but " in said) == (True, False, False)


@pytest.mark.parametrize(
    ("keys", "more", "inventory", "files"),
    [
        (f"{WEB}, devices: [/dev/net/tun]", "", "", {}),
        (f"{WEB}, secrets: [key]", "\nsecrets: {key: {file: key}}", "", {"home.secrets/news-key": "sesame"}),
        ("image: my_bot, build: ., ports: [80]", "", "", {"home.images.json": '{"docker.io/library/my_bot": "sha256:0"}'}),
        ("image: my_bot, build: ., ports: [80]", "", '[apps.news.services.news]\nimage = "ghcr.io/me/bot:1"\n', {}),
    ],
)
def test_what_the_inventory_provides_is_not_missed(desk, capsys, keys, more, inventory, files):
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


@pytest.mark.parametrize(("mode", "is_doubtful"), [("rw", True), ("ro", False)])
def test_two_apps_may_run_one_program_on_files_that_neither_writes(desk, capsys, mode, is_doubtful):
    write_service(desk, f"{WEB}, volumes: ['/srv/pages:/pages:{mode}']")
    write_service(desk, f"image: a, ports: [81], volumes: ['/srv/pages:/pages:{mode}']", app="gate")
    assert main(["services", "add", "./gate", "--yes"]) == 0
    assert ("the same program on the same files" in " ".join(capsys.readouterr().out.split())) == is_doubtful


@pytest.mark.parametrize(
    ("socket", "step"), [("docker.sock", "services remove tool"), ("podman/podman.sock", "picluster up")]
)
def test_up_is_not_advised_for_a_mere_tool_for_docker(desk, capsys, socket, step):
    write_service(desk, f"image: portainer-ce, ports: [80], volumes: ['/run/{socket}:/var/run/docker.sock']", app="tool")
    assert main(["services", "add", "./tool", "--yes"]) == 0
    output = " ".join("".join(capsys.readouterr()).split())
    assert [words for words in ("services remove tool", "picluster up", "podman.socket") if words in output] == [step]


@pytest.mark.parametrize(
    ("port", "words"), [("3001:3000", "set it up at port 3001"), ("53:53", "needs port 3000 for its first-time setup")]
)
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
    desk.write({"cloud/compose.override.yml": f"services: {{{PROXY}}}"})
    assert main(["services", "add", "./cloud", "--yes"]) == 0
    assert ('[sites."a.home"]' in desk.path.read_text()) is is_site


@pytest.mark.parametrize(("port", "is_warned"), [("53:53/udp", False), ("53:53", True), ("127.0.0.1:53:53/udp", True)])
def test_a_router_for_a_published_port_needs_no_warning(desk, capsys, port, is_warned):
    labels = "traefik.udp.routers.a.entrypoints: dns, traefik.udp.services.a.loadbalancer.server.port: 53"
    write_service(desk, f"image: a, ports: ['{port}'], labels: {{{labels}}}", app="dns")
    assert main(["services", "add", "./dns", "--yes"]) == 0
    assert ("Publish port 53" in " ".join(capsys.readouterr().out.split())) is is_warned


@pytest.mark.parametrize(("variables", "is_named"), [("{}", True), ("{UPSTREAM: 10.5.0.3}", False)])
def test_a_fixed_address_that_the_file_does_not_use_may_be_in_other_settings(desk, capsys, variables, is_named):
    resolver = "image: b, networks: {default: {ipv4_address: 10.5.0.3}}"
    desk.write({"news/compose.yml": f"services: {{news: {{{WEB}, environment: {variables}}}, dns: {{{resolver}}}}}"})
    assert ("no container is at 10.5.0.3" in "".join(add(desk, capsys))) is is_named


def test_a_folder_in_the_place_of_a_file_is_named(desk, capsys):
    write_service(desk, f"{WEB}, volumes: ['./settings:/etc/caddy/Caddyfile']").write({"news/settings/other": ""})
    assert "the folder settings is mounted as /etc/caddy/Caddyfile" in "".join(add(desk, capsys))


@pytest.mark.parametrize(("policy", "is_job"), [("no", True), ("on-failure", False)])
def test_a_worker_that_restarts_on_failure_is_not_called_one_shot(desk, capsys, policy, is_job):
    write_service(desk, f"image: a, restart: '{policy}'", app="side")
    assert main(["services", "add", "./side", "--yes"]) == 0
    assert ("one-shot container runs again" in capsys.readouterr().out) is is_job


def test_a_file_whose_services_are_commented_out_is_still_a_compose_file(desk, capsys):
    desk.write({"side/compose.yml": "services: {}\n"})
    assert main(["services", "add", "./side", "--yes"]) == 2
    assert "it has no services. Add one" in " ".join(capsys.readouterr().err.split())


@pytest.mark.parametrize(
    ("name", "is_there", "is_named"),
    [("login.json", False, True), ("login.xml", False, True), ("login.json", True, False), ("data", False, False)],
)
def test_a_missing_file_is_named_even_if_it_may_be_written(desk, capsys, name, is_there, is_named):
    write_service(desk, f"{WEB}, volumes: ['./{name}:/app/{name}']", app="side")
    desk.write({f"side/{name}": "{}"} if is_there else {})
    assert main(["services", "add", "./side", "--yes"]) == 0
    assert (f"It mounts {name}" in " ".join(capsys.readouterr().out.split())) is is_named


def test_a_middleware_of_a_service_that_has_to_be_built_is_found(desk, capsys):
    guard = "traefik.enable=true, traefik.http.middlewares.m.ipallowlist.sourcerange=10.0.0.0/8"
    router = "'traefik.http.routers.a.rule=Host(`a.home`)', traefik.http.routers.a.middlewares=m"
    write_service(desk, f"{WEB}, labels: [{router}]}}, bot: {{build: ., labels: [{guard}]", app="side")
    desk.write({"side/compose.override.yml": f"services: {{{PROXY}}}"})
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
