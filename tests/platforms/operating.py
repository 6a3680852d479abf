"""Uses Grampus inside a guest, wherever it runs there."""

from __future__ import annotations

import itertools
import json
import shlex

from tests.platforms.guest import Guest

#: Tasks write here, in containers too.
WORK = "/srv/work"
_NEW_WORK = """
workflow: new_work
tasks:
  first: {shell: echo 20}
  second: {after: first, shell: 'true'}
  python: {python: 'os:getpid'}
"""
_HELD = f"""
workflow: held_LEASE
params:
  name: {{type: str}}
tasks:
  hold:
    lease: LEASE
    env: {{NAME: "{{{{ params.name }}}}"}}
    shell: |
      note() {{ echo $1 >> {WORK}/$NAME; sync {WORK}/$NAME; }}
      trap 'trap "" TERM; note terminated; exit 0' TERM
      note started
      until [ -e {WORK}/$NAME.go ]; do sleep 2 & wait $!; done
      note finished
"""
#: A slow guest may need more than the default lease to restart a server. But the task of an
#: ephemeral worker that has died only starts again when its lease ends.
_LONG, SHORT_LEASE = "1h", "30s"
_numbers = itertools.count()


class Operator:
    """`grampus` is the command line up to the subcommand. It takes seconds to start in a guest,
    so everything that repeats uses `curl`, with the credentials in the folder `data`."""

    def __init__(self, guest: Guest, grampus: str, url: str, data: str) -> None:
        self.guest, self._grampus, self._url, self._data = guest, grampus, url, data

    def grampus(self, arguments: str) -> str:
        return self.guest.sh(f"cd {WORK}; {self._grampus} {arguments}")

    def _request(self, path: str, *options: str):
        ca = f"--cacert {self._data}/tls/ca.pem" if self._url.startswith("https") else ""
        token = f'-H "Authorization: Bearer $(< {self._data}/token)"'
        url = f"{self._url}/api/v1{path}"
        return self.guest.attempt(
            f"curl -sS --fail-with-body -m 60 {ca} {token} {shlex.join(options)} {url}"
        )

    def get(self, path: str, *options: str, until=lambda body: True):
        """Repeats the request until it succeeds with a body for which `until` is true."""

        def look():
            done = self._request(path, *options)
            return done.returncode == 0 and until(json.loads(done.stdout)) and done.stdout

        return json.loads(self.guest.until(look))

    def workers(self) -> list[dict]:
        return [each for each in self.get("/workers")["items"] if each["connected"]]

    def wait_for_workers(self, count: int = 1) -> None:
        self.guest.until(lambda: len(self.workers()) == count)

    def publish(self, **workflows: str) -> None:
        """Also publishes what `hold` and `check_new_work` need."""
        workflows |= {"new_work": _NEW_WORK}
        workflows |= {f"held_{each}": _HELD.replace("LEASE", each) for each in (_LONG, SHORT_LEASE)}
        for name, text in workflows.items():
            self.guest.write(f"{WORK}/{name}.yaml", text)
        self.grampus(f"workflow apply {' '.join(f'{WORK}/{name}.yaml' for name in workflows)}")

    def start(self, workflow: str, **params: str) -> str:
        body = json.dumps({"workflow": workflow, "params": params})
        options = ("--json", body, "-H", f"Idempotency-Key: run-{next(_numbers)}")
        return self.get("/runs", *options)["id"]

    def ended(self, run: str) -> dict:
        return self.get(f"/runs/{run}", "-H", "Prefer: wait=20", until=lambda run: run["ended"])

    def succeeded(self, run: str) -> dict:
        found = self.ended(run)
        assert found["state"] == "SUCCEEDED", found["reason"]
        return found

    def attempts(self, run: str) -> list[dict]:
        tasks = self.get(f"/runs/{run}/tasks")["items"]
        return [attempt for task in tasks for attempt in task["attempts"]]

    def check_new_work(self) -> str:
        """Returns a new run that has succeeded without losing an attempt."""
        run = self.start("new_work")
        assert self.succeeded(run)["warnings"] == []
        assert [each["state"] for each in self.attempts(run)] == ["SUCCEEDED"] * 3
        assert {each["trouble"] for each in self.workers()} == {""}
        return run

    def wait_for_power_warning(self, run: str) -> None:
        self.get(f"/runs/{run}", until=lambda run: "lost power or crashed" in str(run["warnings"]))

    def hold(self, lease: str = _LONG) -> HeldTask:
        name = f"held-{next(_numbers)}"
        task = HeldTask(self, self.start(f"held_{lease}", name=name), name)
        task.wait_for("started")
        return task


class HeldTask:
    """A task that runs until you release it. It exits with 0 after SIGTERM too, which must not
    count as success."""

    def __init__(self, operator: Operator, run: str, name: str) -> None:
        self._operator, self.run, self._file = operator, run, f"{WORK}/{name}"

    def notes(self) -> list[str]:
        return self._operator.guest.attempt(f"cat {self._file}").stdout.split()

    def wait_for(self, *notes: str) -> None:
        self._operator.guest.until(lambda: len(self.notes()) >= len(notes))
        assert self.notes() == list(notes)

    def release(self) -> None:
        self._operator.guest.sh(f"touch {self._file}.go")

    def finish(self) -> list[str]:
        """Returns what the task noted in all its attempts."""
        self.release()
        self._operator.succeeded(self.run)
        return self.notes()


UNDISTURBED = ["started", "finished"]
STOPPED_AND_REPEATED = ["started", "terminated", "started", "finished"]
LOST_AND_REPEATED = ["started", "started", "finished"]
