"""Everything that a team runs on a cluster, at once.

Each task appends `WHAT RUN TASK ATTEMPT TOKEN` to one file. `WHAT` is `start` or `end`, or names a
broken promise: `overlap` (another process of the task lives) or `crowded` (its pool has no free
place). Both are found with locks that the kernel frees when a process ends.
"""

from __future__ import annotations

import os
import ssl
import sys
import urllib.request
from collections.abc import Callable
from contextlib import suppress
from http.client import HTTPException
from typing import Any
from urllib.error import HTTPError

from grampus.errors import Overloaded, ServerUnreachable
from grampus.ids import content_hash
from grampus.sdk.client import Client
from tests.support.fakes.receivers import WebReceiver
from tests.support.processes.lan import PORT, Machines
from tests.support.processes.node import until

PLACES, TICK_S, DAYS = 2, 5, 12
SECRET = "t0ken-of-the-warehouse"
#: Alerts about one workflow are held back after five messages, so failures are spread over several.
FAILING_WORKFLOWS, MAX_FAILURES = 4, 16

_LIFE = """
note() {{ echo "$1 $GRAMPUS_RUN $GRAMPUS_TASK $GRAMPUS_ATTEMPT $GRAMPUS_FENCING_TOKEN" >> {place}/lines; }}
exec 9>> "{place}/$GRAMPUS_RUN.$GRAMPUS_TASK.lock"
flock -n 9 || note overlap
note start
take_place() {{
  for place in {places} {places} {places}; do exec 8>> {place}/pool.$place; flock -n 8 && return; done
  note crowded
}}
wait_for() {{ until [ -e "{place}/$1" ]; do sleep 0.3; done; }}
"""  # noqa: E501
_FLOWS = """
workflow: main
defaults: {max_lost: 1000}
tasks:
  make: {shell: 'LIFE echo "$TOKEN"; test "$TOKEN" = SECRET; note end', env: {TOKEN: "{{ secrets.dwh }}"}}
  load: {shell: 'LIFE take_place; sleep 0.3; note end', map: [1, 2, 3, 4], pool: dwh, after: make}
  part: {workflow: {name: part}, after: load}
  clean: {shell: 'LIFE note end', cleanup: make}
---
workflow: part
tasks: {one: {shell: 'LIFE take_place; sleep 0.2; note end', pool: dwh, max_lost: 1000}}
---
workflow: ticking
schedule: {every: TICKs, overlap: allow, missed: all}
tasks: {one: {shell: 'LIFE note end', max_lost: 1000}}
---
workflow: daily
schedule: {cron: "0 0 * * *", start: 2020-01-01}
tasks: {one: {shell: 'LIFE sleep 1; note end', max_lost: 1000}}
---
workflow: long
defaults: {max_lost: 1000, group: far}
tasks:
  grown: {shell: 'LIFE wait_for over; note end'}
  kept: {shell: 'LIFE wait_for over; note end', lease: keep}
  exact: {shell: 'LIFE wait_for over; note end', lease: 30s}
---
workflow: late
tasks: {one: {shell: 'LIFE wait_for $GRAMPUS_RUN.go; note end', lease: 15s, group: far, max_lost: 1000}}
---
service: files
shell: exec PYTHON -m http.server $PORT --bind 127.0.0.1 2>/dev/null
strip_path: true
replicas: 2
"""  # noqa: E501
_FAILING = """---
workflow: bad{}
notify: {{on: [failed], to: hook}}
tasks: {{one: {{shell: exit 3, max_lost: 1000}}}}
"""


class Workload:
    """Applies the workflows and the service, and remembers what it was promised."""

    def __init__(self, ground: Machines, web: WebReceiver) -> None:
        self.ground, self.web = ground, web
        self.place = ground.folder / "place"
        #: Runs of `main` by idempotency key, and runs that fail on purpose.
        self.keyed: dict[str, str] = {}
        self.failing: list[str] = []
        #: The hashes of the stored files, by path.
        self.files: dict[str, str] = {}

    def ask(self, question: Callable[[Client], Any]) -> Any:
        """Repeats an idempotent request until some server answers it."""

        def answer() -> list[Any]:
            with suppress(ServerUnreachable, Overloaded), self.ground.client(5) as client:
                return [question(client)]
            return []

        return until(answer, every=0.2)[0]

    def begin(self) -> None:
        self.place.mkdir()
        (self.place / "lines").touch()
        # Workers may run as another user.
        self.place.chmod(0o777)
        (self.place / "lines").chmod(0o666)
        places = " ".join(map(str, range(PLACES)))
        (self.place / "life").write_text(_LIFE.format(place=self.place, places=places))
        text = _FLOWS + "".join(map(_FAILING.format, range(FAILING_WORKFLOWS)))
        words = {"SECRET": SECRET, "TICK": str(TICK_S), "PYTHON": sys.executable}
        for word, value in (words | {"LIFE": f". {self.place}/life;"}).items():
            text = text.replace(word, value)
        with self.ground.client(60) as client:
            client.secrets.put("dwh", SECRET)
            client.pools.set("dwh", PLACES)
            client.connections.put("hook", self.web.url, kind="webhook")
            client.apply(self.ground.write("all.yaml", text))
            self.long = client.submit("long").id
            client.service("files").wait(90)
            self._headers = client.service("files").headers()
            days = "2020-01-01", f"2020-01-{DAYS}"
            self.backfill = client.backfills.start("daily", *days, max_parallel=1).id
        self._tls = ssl.create_default_context(cafile=self.ground.folder_of("a") / "tls/ca.pem")

    def add_work(self) -> None:
        """Starts runs that are under way during the next fault."""
        for _ in range(2):
            key = f"main-{len(self.keyed)}"
            self.keyed[key] = self.submit("main", key)
        self.add_file(100_000)

    def add_file(self, size: int) -> None:
        path, content = f"files/{len(self.files)}.bin", os.urandom(size)
        self.ask(lambda client: client.notes.put(path, content, replace=True))
        self.files[path] = content_hash(content)

    def add_failure(self) -> None:
        if (count := len(self.failing)) < MAX_FAILURES:
            self.failing.append(self.submit(f"bad{count % FAILING_WORKFLOWS}", f"bad-{count}"))

    def submit(self, workflow: str, key: str) -> str:
        return self.ask(lambda client: client.submit(workflow, key=key).id)

    def attempts(self, run: str, task: str) -> list[Any]:
        return self.ask(lambda client: client.task(run, task).attempts)

    def lines(self) -> list[list[str]]:
        return [line.split() for line in (self.place / "lines").read_text().splitlines()]

    def request(self, server: str) -> int:
        """Returns the status with which the gateway of a server answers; 0 if it does not."""
        url = f"https://{self.ground.lan.hosts[server]}:{PORT + 2}/services/files/"
        opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=self._tls)
        )
        try:
            with opener.open(urllib.request.Request(url, headers=self._headers), None, 15) as got:
                return got.status
        except HTTPError as error:
            error.close()
            return error.code
        except (OSError, HTTPException):
            return 0

    def is_served(self, servers: str = "abc") -> bool:
        """Asks as a client does that knows these servers."""
        return any(self.request(server) == 200 for server in servers)
