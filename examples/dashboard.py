"""A dashboard as a service: the sales that `nightly.yaml` has stored, on one page.

    grampus run start examples/nightly.yaml --wait          # stores the sales of today
    grampus service apply examples/dashboard.py --wait      # two processes answer from then on
    grampus service open dashboard

It needs nothing but Python. Without a cluster: `PORT=8000 python examples/dashboard.py`.
"""

import hmac
import json
import os
import sqlite3
from contextlib import closing
from html import escape
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from grampus import service

DAYS = 14
PAGE = """<!doctype html>
<html lang="en"><meta charset="utf-8"><meta http-equiv="refresh" content="30">
<meta name="viewport" content="width=device-width"><title>Sales</title>
<style>
  body {{ font: 16px/1.5 system-ui, sans-serif; max-width: 46rem; margin: 2rem auto }}
  table {{ width: 100%; border-collapse: collapse }}
  th {{ text-align: left; font-weight: 600 }}
  td, th {{ padding: .3rem .6rem .3rem 0; border-bottom: 1px solid #ddd; white-space: nowrap }}
  td:nth-child(3) {{ text-align: right }}
  td:last-child {{ width: 60% }}
  meter {{ width: 100%; height: 1.2rem }}
  footer {{ color: #666; margin-top: 1rem }}
</style>
<h1>Sales</h1>
{content}
<footer>Answered by process {process}. <a href="sales.json">As JSON</a></footer>
"""
NO_SALES = "<p>There are no sales yet: <code>grampus run start examples/nightly.yaml --wait</code>"


def read_sales() -> list[dict[str, object]]:
    """Returns the newest days, each with its shops and their turnover."""
    folder = os.environ.get("SHOP_FOLDER", "/tmp/grampus-nightly")
    file = Path(folder, "shop.db")
    if not file.exists():
        return []
    with closing(sqlite3.connect(f"file:{file}?mode=ro", uri=True)) as database:
        rows = database.execute(
            "SELECT day, shop, cents FROM sales WHERE day IN"
            " (SELECT DISTINCT day FROM sales ORDER BY day DESC LIMIT ?) ORDER BY day DESC, shop",
            [DAYS],
        ).fetchall()
    return [{"day": day, "shop": shop, "turnover": cents / 100} for day, shop, cents in rows]


def draw(sales: list[dict[str, object]]) -> str:
    if not sales:
        return NO_SALES
    most = max(float(str(row["turnover"])) for row in sales)
    rows = "".join(
        f"<tr><td>{escape(str(row['day']))}<td>{escape(str(row['shop']))}<td>{row['turnover']:,.2f}"
        f"<td><meter max={most} value={row['turnover']}></meter>"
        for row in sales
    )
    return f"<table><tr><th>Day<th>Shop<th>Turnover<th>{rows}</table>"


class Dashboard(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        # Requests have the whole path, such as /services/dashboard/sales.json.
        path = self.path.partition("?")[0].removeprefix(os.environ.get("GRAMPUS_PATH", ""))
        if path == "/healthz":
            self.answer(200, "text/plain", "ok")
        elif not self.is_from_gateway():
            self.answer(403, "text/plain", "use the address of `grampus service show dashboard`")
        elif path == "/":
            page = PAGE.format(content=draw(read_sales()), process=os.getpid())
            self.answer(200, "text/html; charset=utf-8", page)
        elif path == "/sales.json":
            self.answer(200, "application/json", json.dumps(read_sales()))
        else:
            self.answer(404, "text/plain", "there is no such page")

    def is_from_gateway(self) -> bool:
        """Returns False for requests of other programs on this machine, which nobody has checked:
        they do not know the secret of this process."""
        secret = os.environ.get("GRAMPUS_SERVICE_SECRET", "")
        return hmac.compare_digest(self.headers.get("Grampus-Secret", ""), secret)

    def log_request(self, code="-", size="-") -> None:
        """Writes a line for each request but the checks of the worker."""
        if not self.path.endswith("/healthz"):
            super().log_request(code, size)

    def answer(self, status: int, kind: str, text: str) -> None:
        body = text.encode()
        self.send_response(status)
        self.send_header("Content-Type", kind)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


@service(replicas=2, health="/healthz", resources={"memory": "50M", "cpu": 0.1})
def dashboard() -> None:
    """Shows the sales of the last days."""
    port = int(os.environ["PORT"])
    server = ThreadingHTTPServer(("127.0.0.1", port), Dashboard)
    print(f"listening on port {port}", flush=True)
    server.serve_forever()


if __name__ == "__main__":
    dashboard()
