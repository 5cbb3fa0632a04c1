"""Logins, allowed addresses and paths, through a real HAProxy."""

import http.client
import subprocess
from contextlib import closing

import bcrypt
import pytest

from picluster.inventory.site_users import LOCKED, find_hash_problem, format_userlist
from tests.sites.reverse_proxy import ReverseProxy, named_program, nodes, visit

pytestmark = [pytest.mark.slow, pytest.mark.needs("root", "haproxy", "openssl")]

MAIN = 'to = "127.0.0.60:8001"'
OTHER = 'to = "127.0.0.60:8002"'
PLAIN = "https_only = false"
FRIEND = "127.0.0.77"
ANNA = "anna:sésame: 1"
MANY_NETWORKS = [*(f"10.{number}.0.0/16" for number in range(80)), "fd00::/8", "127.0.0.76/31"]
SITES = f"""[sites]
"login.home" = {{ {MAIN}, users = "family", {PLAIN} }}
"login.home/public/" = {{ {MAIN}, users = "everyone" }}
"login.home/health$" = {{ {OTHER}, users = "everyone" }}
"near.home" = {{ {MAIN}, allow = {MANY_NETWORKS} }}
"both.home" = {{ {MAIN}, allow = ["{FRIEND}"], users = "family", {PLAIN} }}
"locked.home" = {{ {MAIN}, users = "locked", {PLAIN} }}
"open.home" = {{ {MAIN} }}
"open.home/admin/" = {{ {MAIN}, users = "family", {PLAIN} }}
"open.home/admin/help" = {{ {MAIN}, users = "everyone" }}
"open.home/api" = {{ {OTHER} }}
"open.home/Setup.php$" = {{ {MAIN}, allow = [] }}
"one.home" = {{ {MAIN} }}
"one.home/admin/" = {{ {MAIN}, users = "family", {PLAIN} }}
"one.home/Setup.php$" = {{ {MAIN}, allow = [] }}
"part.home/only" = {{ {OTHER} }}
"safe.home" = {{ {MAIN}, users = "family", bare_address = true }}
"open.home/safe/" = {{ {MAIN}, users = "family" }}
"tcp.home" = {{ {MAIN}, listen = 15433, allow = ["{FRIEND}"] }}
"""
SPELLINGS = r"""/admin /admin/ /admin/x?y /admin?y //admin/ ///admin// /ADMIN/ /%61dmin/ /%2561dmin/ /admin%2Fx
/%2fadmin/ /./admin/
/x/../admin/ /x/%2e%2E/admin/ /x%2f..%2fadmin/ /x/..;/admin/ /;x/admin/ /admin;x/ /;%2fx/admin/ /\admin\ /%5cadmin/ /admin%00
/admin/%zz /admin#x admin/x http://open.home/admin/ /admin/help/../x /admin/help/.. /admin/HELP /%61dmin/HELP /api/../admin/
/Setup.php /setup.php /Setup.php/ /Setup.php/x /Setup%2ephp""".split()  # noqa: SIM905


def hash_with_openssl(kind):
    return subprocess.check_output(["openssl", "passwd", f"-{kind}", "-stdin"], input="word", text=True).strip()


@pytest.fixture
def reverse_proxy(tmp_path):
    bcrypt_hash = bcrypt.hashpw(ANNA.partition(":")[2].encode(), bcrypt.gensalt(4)).decode()
    reverse_proxy = ReverseProxy(tmp_path, SITES, {"bind :15433": "bind 127.0.0.1:15433"})
    reverse_proxy.hashes = {kind: hash_with_openssl(kind) for kind in ("1", "5", "6", "apr1")}
    reverse_proxy.hashes |= {
        f"2{kind}": f"$2{kind}" + bcrypt.hashpw(b"word", bcrypt.gensalt(4)).decode()[3:] for kind in "aby"
    }
    (tmp_path / "users/family.cfg").write_text(format_userlist("family", {"anna": bcrypt_hash, **reverse_proxy.hashes}))
    (tmp_path / "users/locked.cfg").write_text(format_userlist("locked", {"anna": LOCKED}))
    with (
        nodes(),
        named_program("127.0.0.60", 8001, "main"),
        named_program("127.0.0.60", 8002, "other"),
        reverse_proxy.open(),
    ):
        yield reverse_proxy


def test_each_visitor_gets_what_the_longest_path_allows(reverse_proxy):
    visitors = ({}, {"login": "anna:wrong"}, {"login": ANNA}, {"source": FRIEND}, {"source": FRIEND, "login": ANNA})
    with_login = [401, 401, "main", 401, "main"]
    expected = {
        ("login.home", "/"): with_login,
        ("LOGIN.home:80", "/"): with_login,
        ("login.home", "/public/100%25%20a%2Fb..c?x=/../%"): ["main"] * 5,
        ("login.home", "/PUBLIC/"): with_login,
        ("login.home", "/health?full"): ["other"] * 5,
        ("login.home", "/health/x"): with_login,
        ("near.home", "/"): [403, 403, 403, "main", "main"],
        ("both.home", "/"): [403, 403, 403, 401, "main"],
        ("locked.home", "/"): [401] * 5,
        ("open.home", "/administration"): ["main"] * 5,
        ("open.home", "/admin/x"): with_login,
        ("open.home", "/admin/help"): ["main"] * 5,
        ("open.home", "http://open.home/api/x"): ["other"] * 5,
        ("open.home", "/Setup.php"): [403] * 5,
        ("part.home", "/only"): ["other"] * 5,
        ("part.home", "/only/../x"): [400] * 5,
        ("open.home", "//api"): [400] * 5,
        ("open.home", "/Apiary"): ["main"] * 5,
        ("part.home", "/"): [404] * 5,
    }
    assert {page: [visit(reverse_proxy.port, *page, **visitor) for visitor in visitors] for page in expected} == expected
    local = {
        (host.replace(".home", ".local"), path.replace(".home", ".local")): one for (host, path), one in expected.items()
    }
    assert {page: [visit(reverse_proxy.port, *page, **visitor) for visitor in visitors] for page in local} == local
    assert visit(reverse_proxy.port, "safe.local", login=ANNA) == 404
    assert visit(15433, "any", source=FRIEND) == "main"
    with pytest.raises(ConnectionError):
        visit(15433, "any")


def test_a_login_is_never_asked_for_by_plain_http(reverse_proxy):
    for host, path, location in (
        ("safe.home", "/a?b", "https://safe.home/a?b"),
        ("192.168.1.50", "/a?b", "https://safe.home/a?b"),
        ("open.home", "//Safe/x", "https://open.home//Safe/x"),
        ("open.local", "//Safe/x", "https://open.home//Safe/x"),
    ):
        with closing(http.client.HTTPConnection("127.0.0.1", reverse_proxy.port, timeout=60)) as connection:
            connection.request("GET", path, headers={"Host": host, "X-Forwarded-Proto": "https"})
            response = connection.getresponse()
        assert (response.status, response.headers["Location"], response.headers["WWW-Authenticate"]) == (307, location, None)


def test_no_other_spelling_gets_past_a_guard(reverse_proxy):
    for host in ("open.home", "one.home"):
        assert [path for path in SPELLINGS if visit(reverse_proxy.port, host, path) not in (400, 401, 403)] == []
    for host in ("login.home.", "login.home:", "login.home, open.home", "open.home, login.home"):
        assert visit(reverse_proxy.port, host) in (400, 401, 404), host
    assert visit(reverse_proxy.port, "open.home", "http://login.home/") in (400, 401)
    assert visit(reverse_proxy.port, "login.home", headers=[("Host", "open.home")]) in (400, 401)
    assert visit(reverse_proxy.port, "near.home", headers=[("X-Forwarded-For", FRIEND)]) == 403
    assert visit(reverse_proxy.port, "open.home", headers=[("X-Original-URL", "/admin/")]) == "main"


def test_every_accepted_hash_works_and_a_missing_list_opens_nothing(reverse_proxy):
    assert [user for user, password_hash in reverse_proxy.hashes.items() if find_hash_problem(password_hash)] == ["apr1"]
    assert [
        user for user in reverse_proxy.hashes if visit(reverse_proxy.port, "login.home", login=f"{user}:word") != "main"
    ] == ["apr1"]
    (reverse_proxy.directory / "users/family.cfg").unlink()
    with pytest.raises(subprocess.CalledProcessError):
        reverse_proxy.reload()
    assert visit(reverse_proxy.port, "login.home") == 401
