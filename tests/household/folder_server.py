#!/usr/bin/python3
"""The household's folder, which runs on the Pis: PUT stores a file durably, GET lists all, DELETE removes by prefix."""

import os
import secrets
import sys
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingTCPServer


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self._answer("\n".join(path.name for path in Path().iterdir()) if self.path == "/" else "ok")

    def do_PUT(self):
        size = int(self.headers["Content-Length"])
        content = self.rfile.read(size)
        if len(content) < size:
            return
        unfinished = Path(f"large-unfinished-{secrets.token_hex(4)}" if size > 100 else f"unfinished-{secrets.token_hex(4)}")
        try:
            with unfinished.open("wb") as file:
                file.write(content)
                file.flush()
                os.fsync(file.fileno())
            unfinished.rename(Path(self.path).name)
            directory = os.open(".", os.O_RDONLY)
            try:
                os.fsync(directory)
            finally:
                os.close(directory)
        except OSError as error:
            self.send_error(507, error.strerror)
        else:
            self._answer("stored")

    def do_DELETE(self):
        for path in Path().glob(f"{Path(self.path).name}*"):
            path.unlink(missing_ok=True)
        self._answer("deleted")

    def log_request(self, *_arguments):
        """Errors are still logged."""

    def _answer(self, text):
        self.send_response(200)
        self.send_header("Content-Length", str(len(text.encode())))
        self.end_headers()
        self.wfile.write(text.encode())


class Server(ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True


if __name__ == "__main__":
    os.chdir(sys.argv[1])
    Server(("", int(sys.argv[2])), Handler).serve_forever()
