"""Serves Ray's dashboard on loopback, for reading only. A visitor doesn't know the attempt's token,
so this adds it. The arguments are its own port and the dashboard's."""

from __future__ import annotations

import os
import sys
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from grampus.tasks.engines.member import LOOPBACK

_PASSED_HEADERS = ("Content-Type", "Content-Disposition", "Cache-Control", "Location")


class Page(BaseHTTPRequestHandler):
    timeout = 120

    def do_GET(self) -> None:
        login = {"Authorization": f"Bearer {os.environ['RAY_AUTH_TOKEN']}"}
        dashboard = HTTPConnection(LOOPBACK, int(sys.argv[2]), timeout=self.timeout)
        with suppress(OSError, HTTPException), closing(dashboard):
            dashboard.request("GET", self.path, headers=login)
            answer = dashboard.getresponse()
            self.send_response_only(answer.status)
            for name in _PASSED_HEADERS:
                if text := answer.getheader(name):
                    self.send_header(name, text)
            self.end_headers()
            while piece := answer.read1():
                self.wfile.write(piece)


if __name__ == "__main__":
    with ThreadingHTTPServer((LOOPBACK, int(sys.argv[1])), Page) as server:
        print("listening", flush=True)
        server.serve_forever()
