"""The front door as its visitors find it: a real HAProxy before three servers."""

import http.client
import re
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from ipaddress import ip_address

import pytest

from picluster.controller.commands.up_run import is_address_reachable
from picluster.core.model.inventory import FloatingAddress
from picluster.sites.readiness import BUSY, LEAVING, READY
from picluster.sites.system.front_door_drain import drain
from tests.sites.door import FLOATING, Door, known_names, nodes

pytestmark = [
    pytest.mark.slow,
    pytest.mark.needs("root", "haproxy"),
]


def test_a_site_answers_by_its_name_and_the_first_page_lists_it(tmp_path):
    with nodes() as (pi1, *_), Door(tmp_path).open() as door:
        assert door.answered_by() == {"pi1", "pi2", "pi3"}
        assert door.ask("PHOTOS.home:80")[1].endswith(" http")
        status, page = door.ask("192.168.1.50")
        assert status == 200
        assert '<a href="//photos.home/">photos.home</a>' in page
        assert "3 of 3 Pis answer" in page
        assert door.ask("elsewhere.home")[0] == 404
        assert '<a href="/certificates.html">' in page
        for name in ("certificates.html", "home-root.crt"):
            assert door.ask("192.168.1.50", f"/{name}") == (200, f"this is {name}")
        pi1.stop_pages()
        door.until(lambda: "2 of 3 Pis answer" in door.ask("192.168.1.50")[1], "the page shows the loss")
        assert door.answered_by() == {"pi2", "pi3"}


def test_a_node_that_leaves_gets_no_more_requests_and_none_is_lost(tmp_path):
    with nodes() as (pi1, *_), Door(tmp_path).open() as door, door.visited() as answers:
        for word in (BUSY, LEAVING):
            pi1.word = word
            door.until(lambda: door.answered_by() == {"pi2", "pi3"}, f"it said {word}")
            pi1.word = READY
            door.until(lambda: door.answered_by() == {"pi1", "pi2", "pi3"}, f"it came back after {word}")
    assert {status for status, _ in answers} == {200}


def test_a_visitor_who_has_to_stay_goes_on_while_its_node_is_busy(tmp_path):
    with nodes() as (pi1, *_), Door(tmp_path, "sticky = true\n").open() as door:

        def mine():
            return {door.ask("photos.home", Cookie="picluster=pi1")[1] for _ in range(6)}

        assert mine() == {"pi1 http"}
        pi1.word = BUSY
        door.until(lambda: door.answered_by() == {"pi2", "pi3"}, "nobody new comes")
        assert mine() == {"pi1 http"}
        pi1.word = LEAVING
        door.until(lambda: "pi1 http" not in mine(), "all leave")


def test_sites_come_and_go_without_a_lost_request(tmp_path):
    with nodes(), known_names(), Door(tmp_path, addresses=False).open() as door, door.visited() as answers:
        door.until(lambda: door.answered_by() == {"pi1", "pi2", "pi3"}, "all are found")
        for more in ('[sites."more.home"]\nservice = "photos"\nport = 8000\n', "", "sticky = true\n"):
            door.write(more)
            door.reload()
            door.until(lambda more=more: door.ask("more.home")[0] == (200 if "more" in more else 404), "it is read")
            # Which node has the fewest visitors is chance, so twelve requests may miss one.
            door.until(lambda: door.answered_by() == {"pi1", "pi2", "pi3"}, "all answer")
    assert {status for status, _ in answers} == {200}


@pytest.mark.timed
def test_requests_end_before_their_address_moves_and_new_ones_wait(tmp_path):
    answers, closed = [], []

    def stay(door):
        """As a browser does: one connection, until the door closes it."""
        connection = http.client.HTTPConnection(FLOATING, door.port, timeout=60)
        while True:
            connection.request("GET", "/", headers={"Host": "photos.home"})
            answer = connection.getresponse()
            answers.append((answer.status, answer.read()))
            if answer.will_close:
                closed.append(connection.close())
                return

    with nodes() as found, Door(tmp_path).open() as door, ThreadPoolExecutor() as visitors:
        for node in found:
            node.answers_in_s = 0.4
        visits = [visitors.submit(stay, door) for _ in range(4)]
        door.until(lambda: len(answers) > 8, "they have answers")
        drain(ip_address(FLOATING), *(tmp_path / name for name in ("master.sock", "admin.sock", "servers")))
        for visit in visits:
            visit.result(timeout=1)
        assert len(closed) == 4
        assert {status for status, _ in answers} == {200}
        assert door.ask("photos.home", most_s=0.8, at=FLOATING)[0] == 0, "whoever has the address next answers that"
        assert door.ask("photos.home")[0] == 200, "other addresses go on"
        assert is_address_reachable(FloatingAddress("web", ip_address(FLOATING), "eth0", ()), door.port), (
            "up waits for the address"
        )
        assert door.ask("photos.home", at=FLOATING)[0] == 200


def test_where_the_address_is_not_nothing_happens(tmp_path):
    with nodes(), Door(tmp_path).open() as door:
        [before] = re.findall(r"^Pid: .*", door.command("show info"), re.MULTILINE)
        drain(ip_address("192.0.2.50"), *(tmp_path / name for name in ("master.sock", "admin.sock", "servers")))
        assert before in door.command("show info"), "the same process answers"


def test_a_wrong_configuration_is_not_read(tmp_path):
    with nodes(), Door(tmp_path).open() as door:
        door.file.write_text(f"{door.file.read_text()}nonsense\n")
        with pytest.raises(subprocess.CalledProcessError):
            door.reload()
        assert door.answered_by() == {"pi1", "pi2", "pi3"}


def test_a_node_without_a_fixed_address_is_followed(tmp_path):
    with nodes(), known_names() as known, Door(tmp_path, addresses=False).open() as door:
        before = known["pi1.picluster"]
        known["pi1.picluster"] = before + 100  # where nobody answers
        door.until(lambda: door.answered_by() == {"pi2", "pi3"}, "it has the other address")
        known["pi1.picluster"] = before
        door.until(lambda: door.answered_by() == {"pi1", "pi2", "pi3"}, "it is back")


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
    with nodes(), Door(tmp_path, home, {"192.168.1.54:8123": "127.0.0.54:8123"}).open() as door:
        with served(place):
            door.until(lambda: door.ask("ha.home")[0] == 200, "it answers")
            door.until(
                lambda: re.search(r"^ha.home,home\..*,UP,", door.command("show stat"), re.MULTILINE), "a check has passed"
            )
        visitor = threading.Thread(target=lambda: answers.append(door.ask("ha.home")[0]))
        visitor.start()
        door.until(lambda: "ha.home,BACKEND,0,0,1," in door.command("show stat"), "HAProxy has the request")
        with served(place):
            visitor.join()
    assert answers == [200]


def test_the_bare_address_opens_its_site_with_its_guards_and_keeps_the_own_pages(tmp_path):
    closed = '[sites."photos.home/admin"]\nservice = "photos"\nport = 8000\nallow = []\n'
    with nodes(), Door(tmp_path, f"bare_address = true\n{closed}").open() as door:
        assert {door.ask("192.168.1.50:80")[1] for _ in range(12)} == {"pi1 http", "pi2 http", "pi3 http"}
        assert door.ask("192.168.1.50", "/admin")[0] == 403
        status, page = door.ask("192.168.1.50", "/sites.html")
        assert (status, '<a href="//192.168.1.50/">photos.home</a>' in page) == (200, True)
        assert door.ask("192.168.1.50", "/home-root.crt") == (200, "this is home-root.crt")
        assert door.ask("photos.home", "/sites.html")[1].endswith(" http")
        assert door.ask("elsewhere.home")[0] == 404
