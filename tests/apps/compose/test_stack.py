"""Several services of one compose file: their names, how they reach each other, and which are left out."""

import tomllib
from ipaddress import IPv4Address

import pytest

from picluster.apps.compose.conversion import propose_stack_name
from picluster.apps.compose.document import parse_document
from picluster.apps.compose.draft import ConversionTarget
from picluster.errors import InventoryError
from tests.apps.compose.folder import converted, inventory_of, said

BLOG = """\
name: blog
services:
  web:
    image: wordpress:6
    container_name: Blog_Web
    depends_on: {db: {condition: service_healthy}}
    links: ["db:mysql"]
    volumes: [html:/var/www/html]
    environment: {WORDPRESS_DB_HOST: "db:3306", CACHE: "172.20.0.9:11211"}
  db:
    image: mariadb:11
    volumes: [db_data:/var/lib/mysql, html:/html:ro]
    networks: {back: {aliases: [database]}}
  cache:
    image: memcached:1
    networks: {back: {ipv4_address: 172.20.0.9}}
  proxy:
    image: caddy:2
    network_mode: host
networks: {back: {}}
volumes:
  html:
  db_data: {external: true, name: old_data}
"""
WAITS = "services:\n  web: {image: a, depends_on: {db: {condition: service_healthy}}}\n  db:\n    image: a\n"


def test_services_of_one_file_reach_each_other_by_name():
    found = tomllib.loads(inventory_of(converted(BLOG)))["services"]
    names = ("web:10.88.128.1", "Blog_Web:10.88.128.1", "db:10.88.128.2", "database:10.88.128.2", "cache:10.88.128.3")
    names += ("blog-web-1:10.88.128.1", "blog-db-1:10.88.128.2", "blog-cache-1:10.88.128.3")
    hosts = [f"--add-host={name}" for name in names]
    assert found["app-web"]["options"] == ["--ip=10.88.128.1", *hosts, "--add-host=mysql:10.88.128.2"]
    assert found["app-db"]["options"] == ["--ip=10.88.128.2", *hosts]
    assert found["app-cache"]["options"] == ["--ip=10.88.128.3", *hosts]
    assert "options" not in found["app-proxy"], "it uses the node's network"
    assert found["app-web"]["after"] == ["app-db"]
    assert found["app-web"]["environment"]["CACHE"] == "10.88.128.3:11211", "the fixed address is another now"


def test_data_has_one_volume_whoever_uses_it():
    imported = converted(BLOG)
    assert [(volume.name, volume.origin) for volume in imported.volumes] == [
        ("app-html", "/var/lib/docker/volumes/blog_html/_data"),
        ("app-db-data", "/var/lib/docker/volumes/old_data/_data"),
    ]
    found = tomllib.loads(inventory_of(imported))
    assert found["volumes"] == {"app-html": {"nodes": ["pi1"]}, "app-db-data": {"nodes": ["pi1"]}}
    assert found["services"]["app-db"]["volumes"] == ["app-db-data:/var/lib/mysql", "app-html:/html:ro"]


def test_names_and_addresses_that_are_taken_are_not_used_again():
    target = ConversionTarget("app", "pi1", "", "app", ("app-db",), ("app-html", "app-html-2"), IPv4Address("10.88.128.9"))
    imported = converted(BLOG, target=target)
    assert [keys.name for keys in imported.services] == ["app-web", "app-db-2", "app-cache", "app-proxy"]
    assert imported.volumes[0].name == "app-html-3"
    assert imported.services[0].network.address == "10.88.128.9"
    assert imported.services[0].after == ("app-db-2",)


@pytest.mark.parametrize(
    ("keys", "says"),
    [
        ("build: ./other", "other is skipped: only the images of apps are built"),
        ("image: a\n    profiles: [debug]", "other is skipped: Compose starts it only with --profile"),
        ("image: a\n    network_mode: container:vpn", "other is skipped: it uses the network of a container"),
    ],
)
def test_what_cannot_run_as_a_service_is_left_out(keys, says):
    text = f"services:\n  app:\n    image: a\n    depends_on: [other]\n  other:\n    {keys}\n"
    imported = converted(text)
    assert [keys.name for keys in imported.services] == ["app"]
    [note] = said(imported.left)
    assert says in note
    inventory_of(imported)
    with pytest.raises(InventoryError, match="is skipped"):
        converted(f"services:\n  other:\n    {keys}\n")


def services_of(text, **more):
    return tomllib.loads(inventory_of(converted(text, **more)))["services"]


def test_a_container_whose_end_is_awaited_runs_once_before_the_others():
    text = """\
services:
  web: {image: a, depends_on: {migrate: {condition: service_completed_successfully}}}
  migrate: {image: a, command: migrate}
"""
    found = services_of(text)
    assert (found["app-web"]["after"], found["app-migrate"]["oneshot"]) == (["app-migrate"], True)
    assert converted(text).left == ()
    assert "ports" not in services_of(text.replace("command: migrate", "ports: ['80:80']"))["app-migrate"]


@pytest.mark.parametrize(
    ("check", "ready"),
    [
        ("healthcheck: {test: [CMD, redis-cli, ping]}", ["redis-cli", "ping"]),
        ("healthcheck: {test: [CMD-SHELL, 'pg_isready -U $$USER']}", ["/bin/sh", "-c", "pg_isready -U $USER"]),
        ("healthcheck: {test: redis-cli ping || exit 1}", ["/bin/sh", "-c", "redis-cli ping || exit 1"]),
        ("user: a", ["HEALTHCHECK"]),
    ],
)
def test_a_health_check_that_is_awaited_runs_in_the_container(check, ready):
    found = services_of(f"{WAITS}    {check}\n")["app-db"]
    assert (found["ready"], found["start_s"]) == (ready, 300)
    assert "restarted if its health check has not passed within 300 s" in said(converted(f"{WAITS}    {check}\n").changed)[0]


def test_a_password_of_an_awaited_check_is_in_no_inventory():
    keys = "    healthcheck: {test: [CMD, mysqladmin, ping, '-p${DB_PASSWORD}'], start_period: 10m, interval: 10s}\n"
    imported = converted(WAITS + keys, {".env": "DB_PASSWORD=sesame"})
    text = inventory_of(imported)
    assert "sesame" not in text + repr((imported.left, imported.changed))
    found = tomllib.loads(text)["services"]["app-db"]
    assert imported.secrets[found["secrets"][found["ready"][1]]] == "exec mysqladmin ping -psesame\n"
    assert found["start_s"] == 630


@pytest.mark.parametrize(
    ("services", "says"),
    [
        ("{a: {image: a}, b: {image: b, restart: always}}", "services.a: it has no restart"),
        ("{db-init: {image: a}, b: {image: b}}", "services.db-init: it has no restart"),
        ("{db: {image: 'docker.io/library/postgres:17'}}", "services.db: this database has no volume"),
        ("{a: {image: a, networks: [front]}, b: {image: b}}", "a and b were in separate networks"),
    ],
)
def test_what_may_surprise_is_said(services, says):
    [note] = said(converted(f"services: {services}").changed)
    assert says in note


def test_fixed_addresses_and_host_names_still_lead_to_their_containers():
    text = """\
services:
  web: {image: a, dns: 172.20.0.2, command: [ask, 172.20.0.2], environment: {DNS: app-names-1}}
  names: {image: a, hostname: resolver, networks: {default: {ipv4_address: 172.20.0.2}}}
"""
    found = services_of(text)["app-web"]
    hosts = {"--dns=10.88.128.2", "--add-host=resolver:10.88.128.2", "--add-host=app-names-1:10.88.128.2"}
    assert (hosts - set(found["options"]), found["command"]) == (set(), ["ask", "10.88.128.2"])


def test_the_profiles_of_the_environment_file_are_imported():
    text = "services: {a: {image: a, profiles: [one]}, b: {image: b, profiles: [two]}}"
    assert list(services_of(text, files={".env": "COMPOSE_PROFILES=two,three"})) == ["app-b"]


def test_a_service_gets_the_volumes_of_another():
    text = """\
services:
  web: {image: a, volumes: [./logs:/logs], volumes_from: ["php:ro"]}
  php: {image: a, volumes: [./html:/html, ./other:/logs]}
"""
    found = services_of(text)["app-web"]
    assert (found["volumes"], found["after"]) == (["app-logs:/logs", "app-html:/html:ro"], ["app-php"])


def test_folders_within_each_other_are_one_volume():
    text = """\
services:
  fetch: {image: a, volumes: [./media/new:/new, /mnt/a/b/c:/c, {source: data, target: /d, volume: {subpath: part}}]}
  play: {image: a, volumes: ["./media:/media:ro", ./media2:/other, /mnt/a:/a, /compose/media/old:/old]}
volumes: {data: }
"""
    found = tomllib.loads(inventory_of(converted(text)))
    assert found["services"]["app-fetch"]["volumes"] == ["app-media/new:/new", "app-a/b/c:/c", "app-data/part:/d"]
    assert found["services"]["app-play"]["volumes"][-1] == "app-media/old:/old"
    assert set(found["volumes"]) == {"app-media", "app-media2", "app-a", "app-data"}


@pytest.mark.parametrize(
    ("more", "says"),
    [
        (
            "networks: {proxy: {external: true}}",
            "2: networks.proxy: container names from other Compose files do not resolve",
        ),
        ("networks: {lan: {driver: macvlan}}", "2: networks.lan.driver: containers do not get their own LAN addresses"),
        ("secrets: {a: {external: true}}", "2: secrets.a.external: it exists only in Swarm"),
        ("modles: {}", '2: modles: picluster does not recognise "modles"'),
    ],
)
def test_what_is_declared_and_not_carried_over_is_named(more, says):
    [note] = said(converted(f"services: {{app: {{image: a}}}}\n{more}\n").left)
    assert note.startswith(says)


def test_a_volume_in_a_named_directory_stays_there():
    text = """\
services: {app: {image: a, volumes: ["a:/a"]}}
volumes: {a: {driver_opts: {type: none, o: bind, device: /mnt/a}}}
"""
    assert tomllib.loads(inventory_of(converted(text)))["volumes"] == {"app-a": {"nodes": ["pi1"], "path": "/mnt/a"}}


@pytest.mark.parametrize(
    ("text", "name"),
    [
        ("services: {Uptime_Kuma: {image: a}}", "uptime-kuma"),
        ("services: {a: {image: a}, b: {image: b}}", "my-blog"),
        ("name: Blog\nservices: {a: {image: a}, b: {image: b}}", "blog"),
    ],
)
def test_a_name_is_proposed(text, name):
    assert propose_stack_name(parse_document(text, "compose.yml"), "My Blog") == name


@pytest.mark.parametrize(
    ("keys", "name"),
    [
        ("", "app_one"),
        ("external: true", "one"),
        ("external: true, name: proxy", "proxy"),
        ("external: {name: proxy}", "proxy"),
    ],
)
def test_the_name_by_which_other_files_know_a_network(keys, name):
    assert converted(f"services: {{web: {{image: a}}}}\nnetworks: {{one: {{{keys}}}}}").networks == {name}
