"""For each key of the inventory: the sections that it needs, and two values. All sections fit into one inventory."""

import copy
import re
import tomllib
from functools import reduce
from typing import NamedTuple

FILES = {
    "one.conf": "one\n",
    "two.conf": "two\n",
    "unit.conf": "[Service]\nNice=1\n",
    "other-unit.conf": "[Service]\nNice=2\n",
    "seed/settings": "one\n",
    "other-seed/settings": "two\n",
    "notes/compose.yml": """services:
  web:
    image: example.org/notes:1
    ports: ["8081:80"]
    volumes: ["./files:/files"]
    logging: {options: {max-size: 1m}}
  db:
    image: example.org/db:1
    volumes: ["./db:/db", "/etc/localtime:/etc/localtime:ro"]
  extra:
    image: example.org/extra:1
    volumes: ["/etc/timezone:/etc/timezone:ro"]
""",
    "notes/other.yml": """services:
  web:
    image: example.org/notes:2
    ports: ["8081:80"]
    volumes: ["./files:/files"]
""",
    "broker/compose.yml": """services:
  broker:
    image: example.org/broker:1
    ports: ["1883:1883", "1884:1884"]
""",
    "hub/compose.yml": "services:\n  hub:\n    image: example.org/hub:1\n    network_mode: host\n",
}
SECRETS = {
    "one": "first-password\n",
    "two": "second-password\n",
    "power/one": "first\n",
    "power/two": "second\n",
    "example.org.env": "DESEC_TOKEN=token\n",
    "family.htpasswd": f"anna:$6$salt${'a' * 86}\n",
    "friends.htpasswd": f"bert:$6$salt${'b' * 86}\n",
}

BASE = """
cluster.name = "home"
addresses.web.address = "192.168.1.200"
nodes.pi1.address = "192.168.1.21"
nodes.pi2.address = "192.168.1.22"
nodes.pi3.address = "192.168.1.23"
"""
GATEWAY = 'network.gateway = "192.168.1.1"\n'
ADDRESS = 'addresses.spare.address = "192.168.1.201"\n'
UNIT = """
addresses.wiki.address = "192.168.1.202"
services.wiki = { unit = "wiki.service", address = "wiki", packages = ["wiki"] }
"""
DNS = """
addresses.dns.address = "192.168.1.53"
services.dns = { unit = "dnsmasq.service", address = "dns", run = "everywhere", packages = ["dnsmasq"], ports = ["53"] }
"""
DHCP = f"""{DNS}{GATEWAY}network.subnet = "192.168.1.0/24"
addresses.dhcp.address = "192.168.1.67"
services.dhcp = {{ unit = "dhcp.service", address = "dhcp", packages = ["dhcp"] }}
"""
CONTAINER = """
addresses.box.address = "192.168.1.203"
services.box = { image = "example.org/box:1", address = "box", ports = ["8080:80"] }
"""
HELPER = f'{CONTAINER}services.helper = {{ image = "example.org/helper:1", address = "box" }}\n'
CHECK = f"{CONTAINER}services.box.check.tcp = 8080\n"
VOLUME = f'{CONTAINER}services.box.volumes = ["data:/data"]\nvolumes.data = {{ nodes = ["pi1", "pi2"], keep = "10 s" }}\n'
APP = 'apps.notes = { compose = "notes", address = "192.168.1.204" }\n'
BROKER = 'apps.broker = { compose = "broker", address = "192.168.1.205" }\n'
HUB = 'apps.hub = { compose = "hub", address = "192.168.1.206", old_address = "192.168.1.9" }\n'
MOVING = f'{APP}apps.notes.from = "me@oldpi:notes"\n'
TIMER = f'{APP}apps.notes.timers.tidy = {{ schedule = "30 3 * * *", command = ["tidy"], service = "web" }}\n'
SITE = f'{CONTAINER}sites."box.home".service = "box"\n'
OUTSIDE_SITE = 'sites."nas.home".to = "192.168.1.20:5000"\n'
SPREAD_SITE = f'{DNS}sites."dns.home" = {{ service = "dns", port = 8053 }}\n'
PUBLIC = 'sites."nas.example.org".to = "192.168.1.20:5000"\ncertificates."example.org".provider = "desec"\n'
BACKUP = f'{VOLUME}backup.to = "pi3"\n'
OTHER_VOLUME = """
services.other = { image = "other:1", address = "box", volumes = ["other:/data"] }
volumes.other = { nodes = ["pi1", "pi2"], keep = "10 s" }
"""
WIFI = 'system.wifi_country = "DE"\nsystem.wifi.ssid = "home"\n'
PLUGS = UNIT + "".join(f'nodes.pi{n}.power = {{ kind = "shelly", host = "192.168.1.3{n}" }}\n' for n in (1, 2, 3))
FENCED = f"{PLUGS}addresses.wiki.fence = true\n"
FENCE_AGENT = 'nodes.pi1.power = { kind = "fence", agent = "fence_ipmilan" }\n'
POWER_COMMANDS = 'nodes.pi1.power = { kind = "command", off = ["off"], on = ["on"], status = ["status"] }\n'
LEDS = 'nodes.pi1.lights = { board = "leds", pins = { green = 17 } }\n'
STRIP = 'nodes.pi2.lights = { board = "apa102", pins = { data = 23, clock = 24 } }\n'
EVERYTHING = f"""{BASE}{DHCP}{FENCED}{HELPER}{CHECK}{BACKUP}
{TIMER}{BROKER}{HUB}{SITE}{SPREAD_SITE}{PUBLIC}{WIFI}{STRIP}{ADDRESS}
access.sudo_password = false
nightly.apps = ["notes"]
addresses.spare.was = "pi1"
apps.notes = {{ disposable = ["/cache"], calls = ["broker:1883"], disks = {{ pi1 = "SERIAL1" }} }}
nodes.pi1 = {{ lights.board = "traffic-hat", power.secret = "one" }}
nodes.pi3.lights.board = "traffic-hat"
services.dhcp.dhcp_range = "192.168.1.100-192.168.1.150"
services.wiki = {{ files."/etc/wiki/wiki.conf" = "one.conf", secrets."/etc/wiki/password" = "one" }}
sites."box.home" = {{ users = "family", allow = ["192.168.1.0/24"] }}
system = {{ time_zone = "Asia/Tokyo", locale = "fr_FR.UTF-8", packages = ["tmux"] }}
"""
WITHOUT_EFFECT = ("apps.notes.from", "apps.notes.without", "apps.notes.calls", "apps.notes.was", "volumes.data.was")
WITHOUT_EFFECT += ("apps.notes.url",)
"""Only the controller reads these."""


def merge(settings, more):
    merged = dict(settings)
    for key, value in more.items():
        is_table = isinstance(value, dict) and isinstance(merged.get(key), dict)
        merged[key] = merge(merged[key], value) if is_table else value
    return merged


def parse(text):
    """Each line is TOML of its own, so a later one may add to an inline table."""
    return reduce(merge, map(tomllib.loads, text.splitlines()), {})


def remove(settings, path):
    settings = copy.deepcopy(settings)
    reduce(lambda table, key: table.get(key, {}), path[:-1], settings).pop(path[-1], None)
    return settings


class Row(NamedTuple):
    key: str
    needs: str
    values: tuple[str, ...]
    """A value may be followed by further lines."""

    @property
    def path(self):
        return tuple(part.strip('"') for part in re.findall(r'"[^"]+"|[^.]+', self.key))

    def prepare(self, settings):
        return merge(parse(self.needs), settings)

    def set(self, settings, value):
        return merge(remove(self.prepare(settings), self.path), parse(f"{self.key} = {value}"))


def rows(section, needs, **values_by_key):
    return [Row(f"{section}.{key.rstrip('_')}", needs, values) for key, values in values_by_key.items()]


FLAG = ("true", "false")
ZONES = ('"Asia/Tokyo"', '"Europe/Berlin"')
DISKS = ('{ pi1 = "SERIAL1" }', '{ pi1 = "SERIAL1", pi2 = "SERIAL2" }')
ROWS = (
    *rows("cluster", "", name=('"home"',), epoch=("1",)),
    *rows(
        "network",
        "",
        subnet=('"192.168.1.0/24"', '"192.168.0.0/16"'),
        gateway=('"192.168.1.1"', '"192.168.1.2"'),
        interface=('"eth0"', '"wlan0"'),
        port=("7700", "7800"),
    ),
    *rows("network", SITE, local_names=("false", "true")),
    *rows("quorum", "", voters=('["pi1"]', '["pi3"]')),
    *rows("quorum", f'{GATEWAY}quorum = {{ voters = ["pi1", "pi2"], two_node = "gateway" }}', two_node=('"gateway"',)),
    *rows(
        "failover",
        "",
        preset=('"wifi"', '"sprint"'),
        lease_ms=("400", "800"),
        renewal_ms=("30", "40"),
        retry_ms=("5", "6"),
        heartbeat_ms=("400", "500"),
        rank_step_ms=("5", "6"),
        settle_ms=("1000", "2000"),
        probe_ms=("100", "200"),
    ),
    *rows("addresses.web", "", candidates=('["pi1", "pi2"]', '["pi2", "pi3"]')),
    *rows("addresses.box", CONTAINER, candidates=('["pi1", "pi2"]', '["pi2", "pi3"]')),
    *rows(
        "addresses.spare",
        ADDRESS,
        address=('"192.168.1.201"', '"192.168.1.211"'),
        priorities=("{ pi1 = 200 }", "{ pi2 = 200 }"),
        failback=FLAG,
        lease_ms=("400", "800"),
        was=('"pi1"', '"pi2"'),
        interface=('"eth0"', '"wlan0"'),
    ),
    *rows("addresses.spare", ADDRESS + OUTSIDE_SITE, sites=FLAG),
    *rows("addresses.wiki", f'{PLUGS}nodes.pi1.power.secret = "one"', fence=FLAG),
    *rows(
        "nodes.pi3",
        "",
        role=('"witness"', '"member"'),
        address=('"192.168.1.43"', '"192.168.1.44"'),
        new_address=('"192.168.1.45"', '"192.168.1.46"'),
        port=("7700", "7800"),
        serial=('"abc1"', '"abc2"'),
        mac=('"dc:a6:32:00:00:01"', '"dc:a6:32:00:00:02"'),
        interface=('"eth0"', '"wlan0"'),
        switch=('"attic"', '"cellar"'),
        power_strip=('"left"', '"right"'),
        user=('"anna"', '"root"'),
        ssh_port=("2222", "2223"),
        power=('{ kind = "shelly", host = "192.168.1.33" }', '{ kind = "tasmota", host = "192.168.1.33" }'),
        lights=('{ board = "traffic-hat" }', '{ board = "blinkt" }'),
    ),
    *rows("nodes.pi2", CONTAINER, role=('"witness"', '"member"')),
    *rows(
        "nodes.pi1.power",
        FENCED,
        kind=('"tasmota"', '"shelly"'),
        host=('"192.168.1.35"', '"192.168.1.36"'),
        port=("81", "82"),
        outlet=("1", "2"),
        user=('"anna"\nnodes.pi1.power.secret = "one"', '"bert"\nnodes.pi1.power.secret = "one"'),
        secret=('"one"', '"two"'),
    ),
    *rows(
        "nodes.pi1.power", FENCE_AGENT, agent=('"fence_apc"', '"fence_ilo"'), options=('{ plug = "1" }', '{ plug = "2" }')
    ),
    *rows("nodes.pi1.power", POWER_COMMANDS, off=('["a"]', '["b"]'), on=('["a"]', '["b"]'), status=('["a"]', '["b"]')),
    *rows("nodes.pi1.lights", "", board=('"traffic-hat"', '"none"'), button=("5", "6")),
    *rows(
        "nodes.pi1.lights",
        LEDS,
        pins=("{ red = 27 }", "{ red = 22 }"),
        common=('"anode"', '"cathode"'),
    ),
    *rows("nodes.pi2.lights", STRIP, pixels=("4", "16"), panel=FLAG),
    *rows("access", "", user=('"anna"', '"root"'), sudo_password=("false", "true"), port=("2222", "2223")),
    *rows("access", "access.sudo_password = false", user=('"anna"', '"root"')),
    *rows(
        "system",
        "",
        time_zone=ZONES,
        locale=('"fr_FR.UTF-8"', '"de_DE.UTF-8"'),
        wifi_country=('"DE"', '"FR"'),
        packages=('["tmux"]', '["zsh"]'),
    ),
    *rows("system", TIMER + BACKUP, time_zone=ZONES),
    *rows("system", 'system.wifi_country = "DE"', wifi=('{ ssid = "one" }', '{ ssid = "two" }')),
    *rows("system.wifi", WIFI, ssid=('"one"', '"two"'), secret=('"one"', '"two"'), hidden=FLAG),
    *rows("http", "", enabled=("false", "true"), port=("8000", "8001"), networks=('["192.168.1.0/24"]', '["10.0.0.0/8"]')),
    *rows("http", "", clients=('["192.0.2.0/24"]', '["::/0"]'), names=('["one.example"]', '["two.example"]')),
    *rows(
        "services.wiki",
        UNIT,
        unit=('"wiki.service"\nservices.wiki.packages = ["wiki"]', '"forum.service"\nservices.wiki.packages = ["forum"]'),
        run=('"everywhere"', '"once"'),
        address=('"wiki"', f'"spare"\n{ADDRESS}'),
        files=('{ "/etc/wiki/wiki.conf" = "one.conf" }', '{ "/etc/wiki/more.conf" = "two.conf" }'),
        secrets=('{ "/etc/wiki/password" = "one" }', '{ "/etc/wiki/password" = "two" }'),
        devices=('["/dev/ttyUSB0"]', '["/dev/ttyUSB1"]'),
        start_s=("100", "200"),
        stop_s=("30", "40"),
        ports=('["8090"]', '["8091"]'),
        volumes=(
            '["pages"]\nvolumes.pages = { nodes = ["pi1"] }',
            '["pages"]\nvolumes.pages = { nodes = ["pi1", "pi2"], keep = "10 s" }',
        ),
    ),
    *rows(
        "services.dns",
        DNS,
        files=('{ "/etc/dnsmasq.d/home.conf" = "one.conf" }', '{ "/etc/dnsmasq.d/home.conf" = "two.conf" }'),
        local_domain=('"lan"', '"home"'),
    ),
    *rows("services.dhcp", DHCP, dhcp_range=('"192.168.1.100-192.168.1.150"', '"192.168.1.100-192.168.1.160"')),
    *rows("services.dhcp", DHCP, open_port=FLAG),
    *rows(
        "services.box",
        CONTAINER,
        image=('"example.org/box:2"', '"example.org/box:3"'),
        run=('"everywhere"', '"once"'),
        files=('{ "/etc/box.conf" = "one.conf" }', '{ "/etc/box.conf" = "two.conf" }'),
        secrets=('{ "/etc/password" = "one" }', '{ "/etc/password" = "two" }'),
        node_files=(
            '{ "/etc/systemd/system/container-box.service.d/nice.conf" = "unit.conf" }',
            '{ "/etc/systemd/system/container-box.service.d/nice.conf" = "other-unit.conf" }',
        ),
        devices=('["/dev/ttyUSB0"]', '["/dev/ttyUSB1"]'),
        packages=('["tmux"]', '["zsh"]'),
        memory_mb=("100", "200"),
        start_s=("100", "200"),
        stop_s=("30", "40"),
        watch_s=("1", "2"),
        check=("{ tcp = 8080 }", '{ inside = ["true"] }'),
        ports=('["8082:80"]', '["8082:80", "53/udp"]'),
        ports_at=('"address"', '"node"'),
        shares=('["/mnt/nas"]', '["/mnt/usb"]'),
        app=('"tools"', '"toys"'),
        volumes=('["/srv/one:/data"]', '["/srv/two:/data:ro"]'),
        command=('["one"]', '["two"]'),
        environment=('{ MODE = "one" }', '{ MODE = "two" }'),
        options=('["--init"]', '["--memory=100m"]'),
        container=("{ has_init = true }", "{ limits = { memory_mb = 100 } }"),
        ready=('["true"]', '["HEALTHCHECK"]'),
        rehearse=FLAG,
        door_ports=('["80"]', '["81"]'),
        priority=("10", "20"),
        held=FLAG,
    ),
    *rows(
        "services.helper",
        HELPER,
        after=('["box"]', "[]"),
        network=('"host"', '"container:box"'),
        oneshot=FLAG,
        essential=FLAG,
    ),
    *rows("services.helper", f'{HELPER}services.helper.app = "tools"', restart=('"no"', '"on-failure"')),
    *rows("system", f'{CONTAINER}services.box.options = ["--tz=local"]\nservices.box.run = "everywhere"', time_zone=ZONES),
    *rows("services.box", VOLUME, dump=('"dump one"', '"dump two"')),
    *rows("services.box", VOLUME, seeds=('{ "data/settings" = "seed" }', '{ "data/settings" = "other-seed" }')),
    *rows(
        "services.box.check",
        CONTAINER,
        tcp=("8080", "8081"),
        http=('"http://localhost:8080/"', '"http://localhost:8080/up"'),
        dns=('"one.lan"', '"two.lan"'),
        command=('["one"]', '["two"]'),
        inside=('["one"]', '["two"]'),
    ),
    *rows(
        "services.box.check",
        f'{CONTAINER}services.box.check.inside = ["true"]',
        every_s=("10", "20"),
        timeout_s=("1", "2"),
        failures=("1", "2"),
    ),
    *rows(
        "apps.notes",
        APP,
        compose=('"notes"', '"notes/other.yml"'),
        address=('"192.168.1.214"', f'"broker"\n{BROKER}'),
        nodes=('["pi1", "pi2", "pi3"]', '["pi2", "pi3"]'),
        keep=('"60 s"', '"every write"', '"here"\napps.notes.nodes = ["pi1"]'),
        size=('"2 GB"', '"3 GB"'),
        disks=DISKS,
        rehearse=("false", "true"),
        from_=('"me@oldpi:notes"', '"me@other:notes"'),
        leave_out=('["extra"]', '["db"]'),
        priority=("10", "20"),
        volume=('"jottings"', '"scraps"'),
        was=('""', '"jottings"'),
        folders=('{ files = "papers" }', '{ files = "" }'),
        volumes=(
            '{ files = "papers" }\nvolumes.papers = { nodes = ["pi1", "pi2"], keep = "10 s" }',
            '{ files = "/mnt/nas/files" }\napps.notes.shares = ["/mnt/nas"]',
        ),
        main=('"web"', '"db"'),
        url=('"http://notes.example.org/"', '"https://notes.example.org/"'),
        disposable=('["/cache"]', '["/thumbnails"]'),
        services=('{ db = { dump = "dump" } }', '{ db = { environment = { MODE = "two" } } }'),
        timers=(
            '{ one = { schedule = "0 1 * * *", command = ["one"], service = "web" } }',
            '{ two = { schedule = "0 2 * * *", command = ["two"], service = "db" } }',
        ),
    ),
    *rows("apps.notes", f'{APP}apps.notes.volumes.files = "/mnt/nas/files"', shares=('["/mnt/nas"]',)),
    *rows("apps.notes", MOVING, without=('["db"]', '["web"]')),
    *rows("apps.notes", APP + BROKER, old_address=('"192.168.1.9"', '"192.168.1.10"')),
    *rows("apps.notes", APP + BROKER, calls=('["broker:1883"]', '["broker:1884"]')),
    *rows(
        'old_addresses."192.168.1.9"',
        f'{APP}{HUB}apps.hub.old_ports = ["8123"]',
        ports=('{ 8123 = ["everyone"] }', '{ 8123 = ["192.168.1.0/24"] }'),
    ),
    *rows("apps.hub", APP + HUB, old_ports=('["8123"]', '["8124"]')),
    *rows(
        "apps.notes.timers.tidy",
        TIMER,
        schedule=('"0 1 * * *"', '"0 2 * * *"'),
        command=('["one"]', '["two"]'),
        service=('"db"', '"extra"'),
        user=('"1000:1000"', '"www-data"'),
        workdir=('"/one"', '"/two"'),
        environment=('{ MODE = "one" }', '{ MODE = "two" }'),
        time_zone=ZONES,
        timeout_s=("60", "120"),
    ),
    *rows("sites", ADDRESS + OUTSIDE_SITE, address=('"spare"', '"web"')),
    *rows('sites."notes.home"', f'{APP}{CONTAINER}sites."notes.home".service = "notes"', service=('"notes"', '"box"')),
    *rows('sites."db.home"', f'{APP}sites."db.home" = {{ service = "notes/db", port = 81 }}', port=("81", "82")),
    *rows('sites."box.home"', f'{SITE}sites."box.home".allow = ["192.168.1.0/24"]\n', open_port=FLAG),
    *rows('sites."nas.home"', OUTSIDE_SITE + DNS, to=('"192.168.1.20:5001"', '"192.168.1.20:5002"')),
    *rows('sites."dns.home"', SPREAD_SITE, port=("8054", "8055"), sticky=FLAG, holder=FLAG),
    *rows(
        'sites."box.home"',
        SITE,
        visitor_address=FLAG,
        https=FLAG,
        users=('"family"', '"friends"'),
        allow=('["192.168.1.0/24"]', "[]"),
        https_only=FLAG,
        bare_address=FLAG,
        listen=("5432", "5433"),
    ),
    *rows(
        'certificates."example.org"',
        PUBLIC,
        provider=('"desec"', '"ionos"'),
        email=('"one@example.org"', '"two@example.org"'),
        server=('"https://one.example.org/directory"', '"https://two.example.org/directory"'),
        resolvers=('["192.0.2.1:53"]', '["192.0.2.2:53"]'),
        options=('["--dns.disable-cp"]', '["--ari-disable"]'),
    ),
    *rows(
        "volumes.data",
        VOLUME,
        nodes=('["pi1", "pi2"]', '["pi2", "pi3"]'),
        keep=('"60 s"', '"every write"', '"here"\nvolumes.data.nodes = ["pi1"]'),
        size=('"2 GB"', '"3 GB"'),
        size_mb=("2000", "3000"),
        disks=DISKS,
        was=('""', '"earlier"'),
        path=('"/srv/one"', '"/srv/two"'),
    ),
    *rows(
        "backup",
        BACKUP,
        to=('"pi3"', '"pi2"', '"/mnt/usb"'),
        also=('"/mnt/usb"', '"rest:https://nas.lan/home"'),
        at=('"01:00"', '"02:00"'),
        days=("1", "2"),
        weeks=("1", "2"),
        months=("1", "2"),
    ),
    # A second service has data, since the Pis keep their keys when no service is backed up any more.
    *rows("backup", BACKUP + OTHER_VOLUME, without=('["box"]', "[]")),
    *rows(
        "nightly",
        APP,
        at=('"01:00"', '"02:00"'),
        node=('"pi2"', '"pi3"'),
        apps=('["notes"]', "[]"),
        may_pause=('["notes"]', "[]"),
    ),
)
