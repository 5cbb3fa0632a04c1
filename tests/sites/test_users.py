"""The keys for guards and paths, and the lists of users in the cluster's secrets."""

import bcrypt
import pytest

from picluster.apps.commands.site_plan import SitePlan
from picluster.apps.routes.decisions import describe_route_decisions
from picluster.errors import InventoryError, PiclusterError
from picluster.inventory import load
from picluster.inventory.files import read_inventory
from picluster.inventory.loader import list_inventory_warnings
from picluster.inventory.site_users import parse_users
from picluster.sites.commands.site_users import prepare_userlists, store_site_password
from picluster.sites.settings import Sites
from tests.apps.routes.homes import APACHE_HASH, HASH, MACHINE, Home, router
from tests.sites.test_provision import CLUSTER, SITES
from tests.support.tables import cases

TO = 'to = "192.168.1.20:80"\n'
SITE = f'{CLUSTER}[sites."a.home"]\n{TO}'
LOGIN = 'users = "family"\n'


@cases(
    "keys, problem",
    {
        "a path drops the login": (f'{LOGIN}[sites."a.home/x"]\n{TO}', "a.home has a login"),
        "a path drops the addresses": (f'allow = ["::1"]\n[sites."a.home/x"]\n{TO}', "a.home restricts"),
        "an open port of another machine": (f"{LOGIN}open_port = true", "cannot close the port"),
        "a login for TCP": (f"{LOGIN}listen = 5432", "does not support paths or logins"),
        **{
            f"users {name}": (f'users = "{name}"', "not a valid name for a user list")
            for name in ("", "../x", "a b", "me:word")
        },
        **{
            f"allow {entry}": (f'allow = ["{entry}"]', "nor a network") for entry in ("", "nas", "10.0.0.1/8", "fe80::1%a b")
        },
        **{
            path: (f'[sites."a.home{path}"]\n{TO}', "not a valid site path")
            for path in ("/", "/a b", "//a", "/a/..", "/%61", "/a$b", "/*")
        },
    },
)
def test_a_doubtful_guard_is_a_mistake(keys, problem):
    with pytest.raises(InventoryError, match=problem):
        load(SITE + keys, "home.toml")


def test_a_login_at_a_name_without_a_certificate_stays_closed_until_the_owner_decides():
    site = f'{CLUSTER}[sites."printer"]\n{TO}{LOGIN}'
    assert load(site, "home.toml").setting(Sites).sites[0].https_only
    assert "set https_only = false" in str(list_inventory_warnings(site, "home.toml"))
    assert list_inventory_warnings(f"{site}https_only = false", "home.toml") == []


def test_a_way_past_a_guard_is_named():
    assert list_inventory_warnings(SITE + LOGIN, "home.toml") == []
    assert list_inventory_warnings(CLUSTER + SITES + LOGIN, "home.toml") == []  # its port is closed
    assert "bypass this access rule via b.home" in str(
        list_inventory_warnings(f'{SITE}{LOGIN}[sites."b.home"]\n{TO}', "home.toml")
    )


@pytest.mark.parametrize(
    ("guarded", "unguarded", "bypasses"),
    [
        (["c.home"], ["d.home/admin"], ["d.home/admin"]),
        (["c.home"], ["d.home/login$"], ["d.home/login$"]),
        (["c.home/admin"], ["d.home"], ["d.home"]),
        (["c.home/admin"], ["d.home/admin/users"], ["d.home/admin/users"]),
        (["c.home/admin"], ["d.home/public"], []),
        (["c.home/admin", "d.home/admin"], ["d.home"], []),
        (["c.home"], ["c.home/api", "d.home/api"], []),
        (["c.home"], ["c.home/api/status", "d.home/api"], ["d.home/api"]),
    ],
)
def test_another_name_for_a_guarded_path_is_a_bypass(guarded, unguarded, bypasses):
    rules = dict.fromkeys(guarded, "192.168.1.0/28") | dict.fromkeys(unguarded, "everyone")
    sites = "".join(f'[sites."{key}"]\nto = "192.168.1.77:631"\nallow = ["{rule}"]\n' for key, rule in rules.items())
    warnings = str(list_inventory_warnings(SITE + sites, "home.toml"))
    assert [key for key in unguarded if f"bypass this access rule via {key}," in warnings] == bypasses


@pytest.fixture
def path(tmp_path):
    (tmp_path / "home.toml").write_text(SITE + LOGIN)
    (tmp_path / "home.secrets").mkdir(mode=0o700)
    for name in ("cluster.key", "controller", "family.htpasswd"):
        (tmp_path / "home.secrets" / name).touch(mode=0o600)
    return tmp_path / "home.toml"


@cases(
    "text, problem",
    {
        "nobody": ("", "Run: picluster services password USER@a.home"),
        "Apache's format": (f"anna:{APACHE_HASH}", "Apache's own formats. Run: picluster services password anna@a.home"),
        "a high cost": (f"anna:{HASH.replace('$04$', '$14$')}", "takes too long"),
        "plain text": ("anna:$esame", "neither bcrypt"),
        "no user": (HASH, "line 1 of"),
        "a quote": (f"an'na:{HASH}", "line 1 of"),
    },
)
def test_up_refuses_users_who_could_not_log_in(path, text, problem):
    (path.with_suffix(".secrets") / "family.htpasswd").write_text(text)
    with pytest.raises(PiclusterError, match=problem) as caught:
        prepare_userlists(path, read_inventory(path), print)
    assert "$" not in str(caught.value).replace(str(path.parent), "")


def test_a_new_password_changes_one_user(path):
    file = path.with_suffix(".secrets") / "family.htpasswd"
    file.write_text(f"anna@example.org:{APACHE_HASH}\r\nbert:{HASH}\r\ncleo:!\r\n")
    password = store_site_password(path, "anna@example.org@a.home", asks=False).read_bytes().strip()
    hashes = parse_users(file.read_text(), "")
    assert bcrypt.checkpw(password, hashes["anna@example.org"].encode())
    assert hashes["bert"] == HASH
    messages = []
    prepare_userlists(path, read_inventory(path), messages.append)
    assert messages == ["! cleo has no password for a.home yet. Run: picluster services password cleo@a.home"]
    assert [secret for secret in file.parent.rglob("*") if secret.stat().st_mode & 0o077] == []
    file.chmod(0o644)
    with pytest.raises(PiclusterError, match="readable by other users"):
        prepare_userlists(path, read_inventory(path), print)


@pytest.mark.parametrize("old_hash", [APACHE_HASH, "{SHA}PLzZCtxLGSqHpiWFC38jHK3fDrM=", HASH.replace("$04$", "$14$")])
def test_each_user_whom_traefik_lets_in_has_the_way_in_that_the_plan_names(path, old_hash):
    labels = {"traefik.http.middlewares.old.basicauth.users": f"anna:{old_hash}"}
    routes = Home({"a": [router(middlewares="old", tls={})]}, more_labels=labels).read_routes()
    plan = SitePlan(path, CLUSTER, routes, MACHINE)
    plan.add_staying_routes(routes)
    plan.write_secrets()
    inventory = load(plan.text, str(path))
    assert [site.https_only for site in inventory.setting(Sites).sites] == [True, True]
    file = path.with_suffix(".secrets") / "anna@old.password"
    assert str(file) in "".join(describe_route_decisions(plan.decisions))

    def install_hash():
        prepare_userlists(path, inventory, print)
        return (file.parent / "sites/old.users.cfg").read_bytes().split(b"'")[3]

    assert bcrypt.checkpw(file.read_bytes().strip(), install_hash())
    assert install_hash() == install_hash()
    file.write_bytes(b"word\r\n")
    assert bcrypt.checkpw(b"word", install_hash())
    file.write_text("\n")
    with pytest.raises(PiclusterError, match="must contain one line"):
        install_hash()
