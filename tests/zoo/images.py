"""Images of real programs that behave as the official ones do in user, volumes, signals, health check and first start.

python -m tests.zoo.images        builds all
"""

import inspect
import shutil
import sys
import zlib
from dataclasses import dataclass, replace

from tests.household import images
from tests.household.images import _remove as remove
from tests.household.images import _run as run
from tests.machines.support.image_server import PORT

SECOND = 10**9
TOOLS = ("coreutils", "util-linux", "tzdata")
PHP = (*TOOLS, "apache2-bin", "media-types", "libapache2-mod-php8.4", "php8.4-cli", "php8.4-mysql", "php8.4-xml")


@dataclass(frozen=True)
class Image(images.Program):
    repository: str = ""

    @property
    def image(self):
        return f"127.0.0.1:{PORT}/{self.repository}:{self.version}"

    @property
    def tag(self):
        return self.image.rpartition("/")[2]


def image(reference, packages, install, start="", *, like=None, **settings):
    """`start` is the entry point. `like` is a program of the household with the same files."""
    repository, _, version = reference.partition(":")
    sources = [inspect.getsource(function) for function in (install, add_user, add_php) if function]
    recipe = zlib.crc32(repr((version, packages, sources, APACHE)).encode())
    name = like or f"{repository.rpartition('/')[2]}-{recipe:08x}"
    entry = {"Entrypoint": ["/bin/sh", "-ec", start, "entrypoint"]} if start else {}
    return Image(name, version, packages, install or (lambda _root: None), "", entry | settings, repository)


def add_user(root, name, number, home):
    with (root / "etc/passwd").open("a") as users, (root / "etc/group").open("a") as groups:
        users.write(f"{name}:x:{number}:{number}::{home}:/bin/sh\n")
        groups.write(f"{name}:x:{number}:\n")
    (root / home[1:]).mkdir(parents=True, exist_ok=True)
    shutil.chown(root / home[1:], number, number)


def add_php(root):
    add_user(root, "www-data", 33, "/var/www/html")
    (root / "etc/apache.conf").write_text(APACHE)
    (root / "usr/bin/php").symlink_to("php8.4")
    files = sorted(
        root.glob("usr/share/php8.4-*/*/*.ini"), key=lambda file: file.stem not in ("pdo", "mysqlnd", "xml", "dom")
    )
    for kind in ("apache2", "cli"):
        (root / f"etc/php/8.4/{kind}").mkdir(parents=True, exist_ok=True)
        (root / f"etc/php/8.4/{kind}/php.ini").write_text(
            "display_errors=0\n" + "\n".join(file.read_text() for file in files)
        )


def health(url, interval_s, **more):
    return {"Test": ["CMD-SHELL", f"busybox wget -q -O /dev/null {url}"], "Interval": interval_s * SECOND, **more}


def volumes(*paths):
    return {path: {} for path in paths}


def as_user(number):
    return f"setpriv --reuid={number} --regid={number} --clear-groups"


APACHE = """
ServerName localhost
Listen 80
User www-data
Group www-data
DefaultRuntimeDir /tmp
PidFile /tmp/apache.pid
ErrorLog /proc/self/fd/2
Define modules /usr/lib/apache2/modules
LoadModule mpm_prefork_module ${modules}/mod_mpm_prefork.so
LoadModule authz_core_module ${modules}/mod_authz_core.so
LoadModule dir_module ${modules}/mod_dir.so
LoadModule mime_module ${modules}/mod_mime.so
LoadModule php_module ${modules}/libphp8.4.so
TypesConfig /etc/mime.types
DocumentRoot /var/www/html
<Directory /var/www/html>
AllowOverride None
</Directory>
DirectoryIndex index.php
AddHandler application/x-httpd-php .php
"""
SERVE = "busybox rm -f /tmp/apache.pid; exec apache2 -f /etc/apache.conf -DFOREGROUND"

# ── databases ───────────────────────────────────────────────────────────────────────────────────────────────────────────

START_POSTGRES = f"""
export PGDATA=/var/lib/postgresql/data PATH="/usr/lib/postgresql/17/bin:$PATH"
as="{as_user(999)}" user=${{POSTGRES_USER:-postgres}}
busybox mkdir -p $PGDATA /var/run/postgresql
busybox chown postgres: $PGDATA /var/run/postgresql
busybox chmod 700 $PGDATA
if [ ! -s $PGDATA/PG_VERSION ]; then
    echo "$POSTGRES_PASSWORD" >/var/run/postgresql/password
    $as initdb --username="$user" --pwfile=/var/run/postgresql/password --no-locale --encoding=UTF8
    echo 'host all all all scram-sha-256' >>$PGDATA/pg_hba.conf
    $as pg_ctl --wait -o "-c listen_addresses=''" start
    [ "${{POSTGRES_DB:-$user}}" = postgres ] || $as createdb --username="$user" "${{POSTGRES_DB:-$user}}"
    $as pg_ctl --wait --mode=fast stop
fi
exec $as postgres -c 'listen_addresses=*' -c jit=off
"""
POSTGRES = image(
    "postgres:17",
    images.POSTGRESQL.packages,
    images.POSTGRESQL.install,
    START_POSTGRES,
    like=images.POSTGRESQL.name,
    Env=["PATH=/usr/lib/postgresql/17/bin:/usr/bin:/usr/sbin"],
    **images.POSTGRESQL.settings,
)


def _mariadb(root):
    add_user(root, "mysql", 999, "/var/lib/mysql")
    remove(root, "etc/mysql", "usr/lib/*/perl*", "usr/share/perl*", "usr/lib/mysql/plugin/ha_*", "usr/bin/aria_*")


START_MARIADB = f"""
as="{as_user(999)}"
mkdir -p /run/mysqld
chown mysql: /var/lib/mysql /run/mysqld
if [ ! -d /var/lib/mysql/mysql ]; then
    $as mariadb-install-db --datadir=/var/lib/mysql --skip-test-db --skip-name-resolve >/dev/null
    $as mariadbd --skip-networking &
    until mariadb -e 'select 1' >/dev/null 2>&1; do sleep 1; done
    mariadb -e "create database $MYSQL_DATABASE"
    mariadb -e "grant all on $MYSQL_DATABASE.* to $MYSQL_USER identified by '$MYSQL_PASSWORD'"
    kill $!
    wait
fi
exec $as mariadbd --skip-name-resolve "$@"
"""
MARIADB = image(
    "mariadb:11", (*TOOLS, "mariadb-server", "sed", "grep"), _mariadb, START_MARIADB, Volumes=volumes("/var/lib/mysql")
)

# ── programs in PHP ─────────────────────────────────────────────────────────────────────────────────────────────────────


def _wordpress(root):
    """Debian's has links to other packages, and a configuration of its own."""
    add_php(root)
    remove(root, "usr/share/wordpress/wp-config.php", "usr/share/wordpress/.htaccess")
    (root / "usr/src").mkdir(exist_ok=True)
    run("chroot", root, "sh", "-c", "cp -rL /usr/share/wordpress /usr/src/wordpress; rm -r /usr/share/wordpress")


START_WORDPRESS = f"""
cd /var/www/html
if [ ! -e index.php ]; then
    cp -r /usr/src/wordpress/. .
    chown -R www-data: .
fi
[ -s wp-config.php ] || cat >wp-config.php <<END
<?php
foreach (['HOST', 'USER', 'PASSWORD', 'NAME'] as \\$key) define("DB_\\$key", getenv("WORDPRESS_DB_\\$key"));
define('AUTH_KEY', '$(head -c 24 /dev/urandom | base64)');
define('WP_HTTP_BLOCK_EXTERNAL', true);
\\$table_prefix = 'wp_';
require_once ABSPATH . 'wp-settings.php';
END
{SERVE}
"""
WORDPRESS = image(
    "wordpress:latest",
    (*PHP, "wordpress"),
    _wordpress,
    START_WORDPRESS,
    StopSignal="SIGWINCH",
    Volumes=volumes("/var/www/html"),
)


def _mediawiki(root):
    add_php(root)
    remove(root, *(f"usr/share/mediawiki/{name}" for name in ("LocalSettings.php", "images", "cache", "extensions")))
    remove(root, "usr/share/mediawiki/extensions-core", "var/lib/mediawiki/extensions", "usr/lib/*/perl*", "usr/share/perl*")
    script = "cp -rL /usr/share/mediawiki/. .; mkdir images cache; chown www-data: images cache; rm -r /usr/share/mediawiki"
    run("chroot", root, "sh", "-c", f"cd /var/www/html; {script}")


MEDIAWIKI = image(
    "mediawiki:latest",
    (*PHP, "mediawiki", "php8.4-mbstring", "php8.4-intl"),
    _mediawiki,
    SERVE,
    StopSignal="SIGWINCH",
    WorkingDir="/var/www/html",
)

# ── others ──────────────────────────────────────────────────────────────────────────────────────────────────────────────


def gitea(version):
    def install(root):
        place = root.with_name("conda")
        run("micromamba", "create", "--yes", "--no-deps", f"--prefix={place}", "--channel=conda-forge", f"gitea={version}")
        shutil.copy(place / "bin/gitea", root / "usr/bin/gitea")
        add_user(root, "git", 1000, "/data/git")
        remove(root, "usr/lib/*/perl*", "usr/share/perl*", "data/git")

    start = f"""
        export GITEA_CUSTOM=/data/gitea GITEA_WORK_DIR=/data/gitea HOME=/data/git USER=git
        mkdir -p /data/gitea/conf /data/git
        [ -s /data/gitea/conf/app.ini ] || printf '[server]\\nAPP_DATA_PATH = /data/gitea\\n' >/data/gitea/conf/app.ini
        chown -R "$USER_UID:$USER_GID" /data/gitea /data/git
        exec {as_user("$USER_UID")} gitea web
    """
    return image(f"gitea/gitea:{version}", (*TOOLS, "git", "bash"), install, start, Volumes=volumes("/data"))


GITEA, NEWER_GITEA = gitea("1.25.4"), gitea("1.25.5")


def _node_red(root):
    options = ("--omit=dev", "--ignore-scripts", "--no-audit", "--no-fund", "--no-package-lock")
    run("npm", "install", f"--prefix={root}/usr/src/node-red", *options, "node-red@4.1.0")
    remove(root / "usr/src", "**/*.map", "**/*.d.ts")
    add_user(root, "node-red", 1000, "/data")


NODE_RED = image(
    "nodered/node-red:latest",
    ("nodejs",),
    _node_red,
    "exec node /usr/src/node-red/node_modules/node-red/red.js --userDir /data flows.json",
    User="node-red",
    Healthcheck=health("http://127.0.0.1:1880/", 30),
)
MINIFLUX = image("miniflux/miniflux:latest", ("miniflux",), None, like="miniflux", Entrypoint=["miniflux"], User="65534")
NTFY = image("binwiederhier/ntfy:latest", ("ntfy",), None, Entrypoint=["ntfy"])
SYNCTHING = image(
    "syncthing/syncthing:latest",
    (*TOOLS, "syncthing"),
    None,
    f'chown "$PUID:$PGID" /var/syncthing; exec {as_user("$PUID")} syncthing --no-browser',
    Env=["PATH=/usr/bin", "HOME=/var/syncthing", "STGUIADDRESS=0.0.0.0:8384", "STHOMEDIR=/var/syncthing/config"],
    Volumes=volumes("/var/syncthing"),
    Healthcheck=health("http://127.0.0.1:8384/rest/noauth/health", 60, Timeout=10 * SECOND),
)


def _synapse(root):
    library = root / f"usr/local/lib/python{images.PYTHON}/dist-packages"
    target = (f"--target={library}", f"--python={sys.executable}", f"--python-version={images.PYTHON}.5")
    run(
        sys.executable,
        "-m",
        "uv",
        "pip",
        "install",
        "--no-cache",
        *target,
        "matrix-synapse==1.140.0",
        "prometheus-client<0.24",
    )
    run("chroot", root, "python3", "-m", "compileall", "-qq", "-j2", "/usr/lib/python3.13", f"/{library.relative_to(root)}")


SYNAPSE = image(
    "matrixdotorg/synapse:latest",
    (*TOOLS, "python3", "libstdc++6"),
    _synapse,
    f"""
        server="{as_user(991)} python3 -m synapse.app.homeserver --config-path $SYNAPSE_CONFIG_PATH"
        [ -e /data/signing.key ] || $server --generate-keys
        exec $server
    """,
    Healthcheck=health("http://127.0.0.1:8008/health", 15, StartPeriod=5 * SECOND, Timeout=5 * SECOND),
)


def _radicale(root):
    add_user(root, "radicale", 1000, "/var/lib/radicale")
    remove(root, "etc/radicale/*", "var/lib/radicale/*")


RADICALE = image(
    "kozea/radicale:stable",
    ("radicale",),
    _radicale,
    Entrypoint=["python3", "/usr/bin/radicale"],
    Cmd=["--hosts", "0.0.0.0:5232"],
    User="radicale",
    Volumes=volumes("/var/lib/radicale"),
)
HOME_ASSISTANT = replace(
    Image(**vars(images.HOME_ASSISTANT), repository="home-assistant/home-assistant"),
    version="stable",
)
ALL = tuple(value for value in globals().values() if isinstance(value, Image))

if __name__ == "__main__":
    for wanted in ALL:
        images.built(wanted)
