"""The reverse proxy as its visitors find it: a real HAProxy before three servers."""

import http.client
import re
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from ipaddress import ip_address

import pytest

from picluster.controller.plan.commands.provisioners import is_address_reachable
from picluster.controller.plan.verification import REACH_S
from picluster.core.model.inventory import FloatingAddress
from picluster.sites.readiness import BUSY, LEAVING, READY
from picluster.sites.system.front_door_drain import drain
from tests.sites.reverse_proxy import FLOATING, ReverseProxy, known_names, nodes

pytestmark = [
    pytest.mark.slow,
    pytest.mark.needs("root", "haproxy"),
]


def test_a_site_answers_by_its_name_and_the_first_page_lists_it(tmp_path):
    with nodes() as (pi1, *_), ReverseProxy(tmp_path).open() as reverse_proxy:
        assert reverse_proxy.answered_by() == {"pi1", "pi2", "pi3"}
        assert reverse_proxy.ask("PHOTOS.home:80")[1].endswith(" http")
        status, page = reverse_proxy.ask("192.168.1.50")
        assert status == 200
        assert '<a href="//photos.home/">photos.home</a>' in page
        assert "3 of 3 Pis answer" in page
        assert reverse_proxy.ask("elsewhere.home")[0] == 404
        assert '<a href="/certificates.html">' in page
        for name in ("certificates.html", "home-root.crt"):
            assert reverse_proxy.ask("192.168.1.50", f"/{name}") == (200, f"this is {name}")
        pi1.stop_pages()
        reverse_proxy.until(lambda: "2 of 3 Pis answer" in reverse_proxy.ask("192.168.1.50")[1], "the page shows the loss")
        assert reverse_proxy.answered_by() == {"pi2", "pi3"}


def test_a_node_that_leaves_gets_no_more_requests_and_none_is_lost(tmp_path):
    with nodes() as (pi1, *_), ReverseProxy(tmp_path).open() as reverse_proxy, reverse_proxy.visited() as answers:
        for word in (BUSY, LEAVING):
            pi1.word = word
            reverse_proxy.until(lambda: reverse_proxy.answered_by() == {"pi2", "pi3"}, f"it said {word}")
            pi1.word = READY
            reverse_proxy.until(lambda: reverse_proxy.answered_by() == {"pi1", "pi2", "pi3"}, f"it came back after {word}")
    assert {status for status, _ in answers} == {200}


def test_a_visitor_who_has_to_stay_goes_on_while_its_node_is_busy(tmp_path):
    with nodes() as (pi1, *_), ReverseProxy(tmp_path, "sticky = true\n").open() as reverse_proxy:

        def mine():
            return {reverse_proxy.ask("photos.home", Cookie="picluster=pi1")[1] for _ in range(6)}

        assert mine() == {"pi1 http"}
        pi1.word = BUSY
        reverse_proxy.until(lambda: reverse_proxy.answered_by() == {"pi2", "pi3"}, "nobody new comes")
        assert mine() == {"pi1 http"}
        pi1.word = LEAVING
        reverse_proxy.until(lambda: "pi1 http" not in mine(), "all leave")


def test_sites_come_and_go_without_a_lost_request(tmp_path):
    with (
        nodes(),
        known_names(),
        ReverseProxy(tmp_path, addresses=False).open() as reverse_proxy,
        reverse_proxy.visited() as answers,
    ):
        reverse_proxy.until(lambda: reverse_proxy.answered_by() == {"pi1", "pi2", "pi3"}, "all are found")
        for more in ('[sites."more.home"]\nservice = "photos"\nport = 8000\n', "", "sticky = true\n"):
            reverse_proxy.write(more)
            reverse_proxy.reload()
            reverse_proxy.until(
                lambda more=more: reverse_proxy.ask("more.home")[0] == (200 if "more" in more else 404), "it is read"
            )
            # Which node has the fewest visitors is chance, so twelve requests may miss one.
            reverse_proxy.until(lambda: reverse_proxy.answered_by() == {"pi1", "pi2", "pi3"}, "all answer")
    assert {status for status, _ in answers} == {200}


@pytest.mark.timed
def test_requests_end_before_their_address_moves_and_new_ones_wait(tmp_path):
    answers, closed = [], []

    def stay(reverse_proxy):
        """As a browser does: one connection, until the proxy closes it."""
        connection = http.client.HTTPConnection(FLOATING, reverse_proxy.port, timeout=60)
        while True:
            connection.request("GET", "/", headers={"Host": "photos.home"})
            answer = connection.getresponse()
            answers.append((answer.status, answer.read()))
            if answer.will_close:
                closed.append(connection.close())
                return

    with nodes() as found, ReverseProxy(tmp_path).open() as reverse_proxy, ThreadPoolExecutor() as visitors:
        for node in found:
            node.answers_in_s = 0.4
        visits = [visitors.submit(stay, reverse_proxy) for _ in range(4)]
        reverse_proxy.until(lambda: len(answers) > 8, "they have answers")
        drain(ip_address(FLOATING), *(tmp_path / name for name in ("master.sock", "admin.sock", "servers")))
        for visit in visits:
            visit.result(timeout=1)
        assert len(closed) == 4
        assert {status for status, _ in answers} == {200}
        assert reverse_proxy.ask("photos.home", most_s=0.8, at=FLOATING)[0] == 0, "whoever has the address next answers that"
        assert reverse_proxy.ask("photos.home")[0] == 200, "other addresses go on"
        assert is_address_reachable(FloatingAddress("web", ip_address(FLOATING), "eth0", ()), reverse_proxy.port, REACH_S), (
            "up waits for the address"
        )
        assert reverse_proxy.ask("photos.home", at=FLOATING)[0] == 200


def test_where_the_address_is_not_nothing_happens(tmp_path):
    with nodes(), ReverseProxy(tmp_path).open() as reverse_proxy:
        [before] = re.findall(r"^Pid: .*", reverse_proxy.command("show info"), re.MULTILINE)
        drain(ip_address("192.0.2.50"), *(tmp_path / name for name in ("master.sock", "admin.sock", "servers")))
        assert before in reverse_proxy.command("show info"), "the same process answers"


def test_a_wrong_configuration_is_not_read(tmp_path):
    with nodes(), ReverseProxy(tmp_path).open() as reverse_proxy:
        reverse_proxy.file.write_text(f"{reverse_proxy.file.read_text()}nonsense\n")
        with pytest.raises(subprocess.CalledProcessError):
            reverse_proxy.reload()
        assert reverse_proxy.answered_by() == {"pi1", "pi2", "pi3"}


def test_a_node_without_a_fixed_address_is_followed(tmp_path):
    with nodes(), known_names() as known, ReverseProxy(tmp_path, addresses=False).open() as reverse_proxy:
        before = known["pi1.picluster"]
        known["pi1.picluster"] = before + 100  # where nobody answers
        reverse_proxy.until(lambda: reverse_proxy.answered_by() == {"pi2", "pi3"}, "it has the other address")
        known["pi1.picluster"] = before
        reverse_proxy.until(lambda: reverse_proxy.answered_by() == {"pi1", "pi2", "pi3"}, "it is back")


@contextmanager
def served(address):
    with ThreadingHTTPServer(address, SimpleHTTPRequestHandler) as server:
        server.handle_error = lambda *_: None
        thread = threading.Thread(target=server.serve_forever, args=(0.05,))
        thread.start()
        yield
        server.shutdown()
        thread.join()


def test_a_request_waits_for_a_service_that_moves(tmp_path):
    home = """[addresses.home]
address = "192.168.1.54"
[services.home]
unit = "home.service"
address = "home"
[sites."ha.home"]
service = "home"
port = 8123
"""
    answers, place = [], ("127.0.0.54", 8123)
    with nodes(), ReverseProxy(tmp_path, home, {"192.168.1.54:8123": "127.0.0.54:8123"}).open() as reverse_proxy:
        with served(place):
            reverse_proxy.until(lambda: reverse_proxy.ask("ha.home")[0] == 200, "it answers")
            reverse_proxy.until(
                lambda: re.search(r"^ha.home,home\..*,UP,", reverse_proxy.command("show stat"), re.MULTILINE),
                "a check has passed",
            )
        visitor = threading.Thread(target=lambda: answers.append(reverse_proxy.ask("ha.home")[0]))
        visitor.start()
        reverse_proxy.until(
            lambda: "ha.home,BACKEND,0,0,1," in reverse_proxy.command("show stat"), "HAProxy has the request"
        )
        with served(place):
            visitor.join()
    assert answers == [200]


def test_the_bare_address_opens_its_site_with_its_guards_and_keeps_the_own_pages(tmp_path):
    closed = '[sites."photos.home/admin"]\nservice = "photos"\nport = 8000\nallow = []\n'
    with nodes(), ReverseProxy(tmp_path, f"bare_address = true\n{closed}").open() as reverse_proxy:
        assert {reverse_proxy.ask("192.168.1.50:80")[1] for _ in range(12)} == {"pi1 http", "pi2 http", "pi3 http"}
        assert reverse_proxy.ask("192.168.1.50", "/admin")[0] == 403
        status, page = reverse_proxy.ask("192.168.1.50", "/sites.html")
        assert (status, '<a href="//192.168.1.50/">photos.home</a>' in page) == (200, True)
        assert reverse_proxy.ask("192.168.1.50", "/home-root.crt") == (200, "this is home-root.crt")
        assert reverse_proxy.ask("photos.home", "/sites.html")[1].endswith(" http")
        assert reverse_proxy.ask("elsewhere.home")[0] == 404
