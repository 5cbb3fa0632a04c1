"""What the people of the house see: every route, every link between apps, and all that they have written."""

import base64
import http.client
import json
import ssl
import struct
import time
from contextlib import closing

from tests.docker_home.files import LOGIN

AUTHORIZATION = {"Authorization": f"Basic {base64.b64encode(LOGIN.encode()).decode()}"}
INSERTED_ONE = b"\x10n\0\x01"
MONGO_MESSAGE = 2013
"""The code of OP_MSG in MongoDB's protocol."""


class House:
    def __init__(self, stage):
        self._stage = stage
        self._words = []
        self._first_write_s = None

    def write(self, address, word):
        """Put a word into a file, Valkey, MongoDB and a retained message."""
        assert b"written" in self._visit(address, "notes.home", f"/cgi-bin/write?{word}")[1]
        insert = {"insert": "words", "documents": [{"word": word}]}
        self._stage.until(lambda: INSERTED_ONE in self._ask_mongo(address, insert), "MongoDB confirms the write", 60.0)
        self._words.append(word)
        self._first_write_s = self._first_write_s or time.time()
        self.notices_nothing(address)

    def notices_nothing(self, address, most_s=60.0):
        """Wait until all is as it was, for a client whose names lead to this address."""
        deadline = time.monotonic() + most_s
        while faults := self.find_faults(address):
            assert time.monotonic() < deadline, f"the house notices at {address}: {faults}"
            self._stage.world.handle_shutdowns()
            time.sleep(2)

    def find_faults(self, address):
        def read_page(name):
            return self._visit(address, "notes.home", f"/cgi-bin/{name}")[1]

        status = self._visit(address, "prom.home", "/-/ready")[0]
        assert status != 200, "prom.home answers without a login"
        # Each row has the answer, and the words that belong in it.
        answers = {f"{name}.home": (self._visit(address, f"{name}.home")[1], [name]) for name in ("notes", "sensor", "nas")}
        answers |= {name: (read_page(name), self._words) for name in ("uploads", "valkey", "retained")}
        answers |= {
            "mongo": (self._ask_mongo(address, {"find": "words"}), ["firstBatch", *self._words]),
            "prom.home without a login": (str(status).encode(), ["401"]),
            "the variable from --env-file": (read_page("signups"), ["false"]),
            "sensor and notes reach the broker": (read_page("sensor"), ["warm"]),
            "Prometheus reaches notes": (self._ask_prometheus(address, time.time()), ["scraped"]),
            "the history of Prometheus": (self._ask_prometheus(address, self._first_write_s or time.time()), ["scraped"]),
        }
        return {
            what: answer[:200]
            for what, (answer, words) in answers.items()
            if any(word.encode() not in answer for word in words)
        }

    def _ask_prometheus(self, address, moment_s):
        path = f"/api/v1/query?query=notes_total[10s]&time={moment_s}"
        status, answer = self._visit(address, "prom.home", path, headers=AUTHORIZATION)
        return b"scraped" if status == 200 and json.loads(answer)["data"]["result"] else answer

    def _ask_mongo(self, address, command):
        document = encode_bson({**command, "$db": "notes"})
        header = struct.Struct("<5ib")
        message = header.pack(header.size + len(document), 1, 0, MONGO_MESSAGE, 0, 0) + document
        return self._visit(address, "notes.home", "/cgi-bin/mongo", body=message)[1]

    def _visit(self, address, name, path="/", headers=None, body=None):
        """Return the status, and the page or else what went wrong. Like a browser, it follows a redirect to HTTPS."""
        unverified = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        unverified.check_hostname, unverified.verify_mode = False, ssl.CERT_NONE

        def ask(*, is_encrypted):
            with closing(http.client.HTTPConnection(address, 443 if is_encrypted else 80, timeout=10)) as connection:
                if is_encrypted:
                    connection.connect()
                    connection.sock = unverified.wrap_socket(connection.sock, server_hostname=name)
                connection.request("POST" if body else "GET", path, body, {"Host": name, **(headers or {})})
                response = connection.getresponse()
                if not is_encrypted and response.getheader("Location") == f"https://{name}{path}":
                    return ask(is_encrypted=True)
                return response.status, response.read() if response.status == 200 else b"status %d" % response.status

        with self._stage.world.controller.enter():
            try:
                return ask(is_encrypted=False)
            except (OSError, http.client.HTTPException) as error:
                return 0, repr(error).encode()


def encode_bson(document):
    """Encode a document of texts, lists and documents (bsonspec.org)."""
    fields = b""
    for key, value in document.items():
        name = f"{key}\0".encode()
        if isinstance(value, str):
            text = f"{value}\0".encode()
            fields += b"\x02" + name + struct.pack("<i", len(text)) + text
        elif isinstance(value, list):
            fields += b"\x04" + name + encode_bson(dict(enumerate(value)))
        else:
            fields += b"\x03" + name + encode_bson(value)
    return struct.pack("<i", len(fields) + 5) + fields + b"\0"
