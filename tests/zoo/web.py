"""A client of an app, with its cookies."""

import base64
import json
import struct
import urllib.error
import urllib.request
import zlib
from urllib.parse import urlencode, urlsplit

USER, PASSWORD = "owner", "open-sesame"
BOUNDARY = "a-part-of-the-form"


class Web:
    def __init__(self, host, port):
        self.url, self.timeout_s = f"http://{host}:{port}", 120.0
        self.headers = {"Authorization": f"Basic {base64.b64encode(f'{USER}:{PASSWORD}'.encode()).decode()}"}
        self._opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor())

    def ask(self, line, body=None, kind="application/octet-stream", **headers):
        """`line` is a method and a path, or a URL with the app's own idea of its name. Raises OSError."""
        method, _, target = line.partition(" ")
        url = self.url + urlsplit(target)._replace(scheme="", netloc="").geturl()
        request = urllib.request.Request(url, body, {"Content-Type": kind} | self.headers | headers, method=method)  # noqa: S310
        try:
            with self._opener.open(request, timeout=self.timeout_s) as answer:
                return answer.read()
        except urllib.error.HTTPError as error:
            raise ConnectionError(f"{line}: {error.code} {error.read()[:600]}") from None

    def json(self, line, value=None):
        return json.loads(self.ask(line, None if value is None else json.dumps(value).encode(), "application/json") or "0")

    def form(self, path, **fields):
        return self.ask(f"POST {path}", urlencode(fields).encode(), "application/x-www-form-urlencoded")

    def file(self, path, picture, **fields):
        head = f"--{BOUNDARY}\r\nContent-Disposition: form-data; name="
        body = "".join(f'{head}"{name}"\r\n\r\n{value}\r\n' for name, value in fields.items())
        body += f'{head}"file"; filename="picture.png"\r\nContent-Type: image/png\r\n\r\n'
        whole = body.encode() + picture + f"\r\n--{BOUNDARY}--\r\n".encode()
        return json.loads(self.ask(f"POST {path}", whole, f"multipart/form-data; boundary={BOUNDARY}"))


def png(pixels):
    """A grey line."""

    def chunk(content):
        return struct.pack("!I", len(content) - 4) + content + struct.pack("!I", zlib.crc32(content))

    head = b"IHDR" + struct.pack("!IIBBBBB", len(pixels), 1, 8, 0, 0, 0, 0)
    return b"\x89PNG\r\n\x1a\n" + b"".join(map(chunk, (head, b"IDAT" + zlib.compress(b"\0" + pixels), b"IEND")))
