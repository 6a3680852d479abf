"""Operations that read what runs produce: results, logs and events."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from datetime import datetime
from pathlib import Path
from typing import Any, Literal
from urllib.parse import urlencode

import msgspec

from grampus.domain.run import FINAL_TASK
from grampus.errors import Refused
from grampus.sdk.answers import LogPiece, LogSearchPage, RenderedInputs, RunEvent, TaskResult
from grampus.sdk.http.documents import API
from grampus.sdk.http.naming import AnyRun, run_segment, segment, utc_text
from grampus.sdk.http.streams import follow_events, follow_logs
from grampus.sdk.operations.runs import RunOperations

_AS_BYTES = {"Accept": "application/octet-stream"}


class _Table(msgspec.Struct):
    state: str
    reason: str = ""
    percent: int = 0
    url: str | None = None
    size: int = 0


class OutputOperations(RunOperations):
    """Results, logs and events of runs."""

    def result(self, run: AnyRun, task: str, *, unpickle: bool = False) -> Any:
        """Returns a task's output, or None if it has none.

        `unpickle`: also decodes an output that was pickled because it isn't valid JSON. This runs
            the workflow's code in your process, so use it only for workflows that you trust.
            Without it, a pickled output raises Refused. A large one is downloaded to a temporary
            file and mapped into memory. The files of returned paths last until your process exits.
        """
        found = self.result_info(run, task)
        if found.encoding == "none" or found.inline:
            return found.value
        if found.encoding == "pickle" and not unpickle:
            raise Refused(
                f"the result of {task} is pickled: reading it runs code of that workflow. "
                "If you trust it, use result(..., unpickle=True)"
            )
        if found.encoding == "pickle":
            return self._unpickle(run, task, found.size)
        data = self.result_bytes(run, task)
        if found.encoding == "notebook":
            from grampus.tasks.values.encoding import notebook_result

            return notebook_result(data)
        return msgspec.json.decode(data)

    def _unpickle(self, run: AnyRun, task: str, size: int) -> Any:
        import tempfile

        from grampus.tasks.values.memory import MIN_MAPPED_BYTES, map_file
        from grampus.tasks.values.reading import ResultReader

        if size < MIN_MAPPED_BYTES:
            return ResultReader().read(memoryview(bytearray(self.result_bytes(run, task))))
        with tempfile.TemporaryDirectory(prefix="grampus-") as folder:
            self.download_result(run, task, target := Path(folder, "result"))
            with open(target, "rb") as file:
                return ResultReader().read(map_file(file))

    def result_info(self, run: AnyRun, task: str) -> TaskResult:
        """Returns encoding and size of a task's output, and its `value` if it is small and JSON."""
        path = f"/runs/{run_segment(run)}/tasks/{segment(task)}/result"
        return self._api.get(path, TaskResult)

    def rendered_inputs(self, run: AnyRun, task: str, attempt: int | None = None) -> RenderedInputs:
        """Returns what the templates of a task became, by default in its last attempt."""
        query = "" if attempt is None else f"?attempt={attempt}"
        path = f"/runs/{run_segment(run)}/tasks/{segment(task)}/rendered-inputs{query}"
        return self._api.get(path, RenderedInputs)

    def download_input(self, run: AnyRun, task: str, part: str, name: str, file: Path) -> None:
        """Saves the code or an input of a task, for `grampus run debug`."""
        query = urlencode({"part": part, "name": name})
        path = f"{API}/runs/{run_segment(run)}/tasks/{segment(task)}/inputs?{query}"
        self._transport.download(path, file)

    def download_result(self, run: AnyRun, task: str, file: Path) -> None:
        """Saves what `result_bytes` returns to a file, without holding it in memory."""
        path = f"{API}/runs/{run_segment(run)}/tasks/{segment(task)}/result"
        self._transport.download(path, file, _AS_BYTES)

    def download_table(
        self,
        run: AnyRun,
        task: str,
        file: str | Path,
        *,
        format: Literal["csv", "spreadsheet", "parquet"] | None = None,
        patience: float = 300,
        on_progress: Callable[[str], object] = str,
    ) -> int:
        """Saves a data frame, an Arrow table or a list of rows as a file, and returns its size.

            client.download_table(run, "report", "report.csv")

        A worker converts the result, so nothing is unpickled in your process. The file only
        appears once it has all rows.

        `format`: by default "parquet" if the file's name ends with that, and otherwise "csv".
            "spreadsheet" is CSV for Excel and LibreOffice, in which no text becomes a formula.
        `patience`: how many seconds to wait for a free worker before raising Refused.
        `on_progress`: gets texts such as "converting (40 %)".
        """
        file, path = Path(file), f"/runs/{self._id(run)}/tasks/{segment(task)}/table"
        query = {"format": format or ("parquet" if file.suffix.lower() == ".parquet" else "csv")}
        deadline = time.monotonic() + patience
        table = self._api.post(path, _Table, query=query, work=1)
        while table.url is None:
            if table.state != "waiting":
                deadline = time.monotonic() + patience
            elif time.monotonic() > deadline:
                text = f"no worker was free to convert the result of {task} within {patience:g} s"
                raise Refused(f"{text}: {table.reason}")
            is_converting = table.state == "converting"
            on_progress(f"converting ({table.percent} %)" if is_converting else table.reason)
            table = self._api.get(path, _Table, query, wait=1)

        def show(size: int) -> None:
            on_progress(f"downloading ({size * 100 // max(table.size, 1)} %)")

        return self._transport.download(table.url, file, on_bytes=show)

    def result_bytes(self, run: AnyRun, task: str) -> bytes:
        """Returns the encoded output of a task: JSON, a pickle, or the executed
        notebook of a notebook task, even if a cell has failed."""
        path = f"{API}/runs/{run_segment(run)}/tasks/{segment(task)}/result"
        return self._transport.request("GET", path, headers=_AS_BYTES).content

    def logs(
        self,
        run: AnyRun,
        task: str | None = None,
        *,
        attempt: int | None = None,
        stream: str | None = None,
        offset: int = 0,
        follow: bool = False,
        tail: int | None = None,
        grep: str | None = None,
        timestamps: bool = False,
    ) -> Iterator[LogPiece]:
        """Yields what a run's tasks wrote to stdout and stderr.

            for piece in client.logs(run, "count", follow=True):
                print(piece.text, end="")

        `task`: only this task's logs.
        `attempt`: only this attempt's logs, starting at 1. Default: all attempts.
        `stream`: "stdout", "stderr" or "metrics". Default: the first two.
        `offset`: how many bytes to skip at the start of each stream.
        `follow`: keeps waiting for output until the run or task ends.
        `tail`: only this many bytes from the end of each stream. Can't be combined with `offset`.
        `grep`: only lines that contain this text.
        `timestamps`: sets `at` on each piece, and interleaves an attempt's stdout and stderr in the
            order they were written.
        """
        id = self._id(run)
        query = {
            "task": task,
            "attempt": attempt,
            "stream": stream,
            "offset": offset or None,
            "tail": tail,
            "follow": "true" if follow else None,
            "grep": grep,
            "timestamps": "true" if timestamps else None,
        }

        def final() -> bool:
            if task is None:
                return self.run(id).final
            return any(t.name == task and t.state in FINAL_TASK for t in self.tasks(id))

        path = f"{API}/runs/{id}/logs"
        return follow_logs(self._transport, path, query, final if follow else None)

    def search_logs(
        self,
        text: str,
        workflow: str | None = None,
        *,
        since: datetime | None = None,
        until: datetime | None = None,
    ) -> Iterator[LogSearchPage]:
        """Searches the logs of many runs for a literal text, the newest run first.

            for page in client.search_logs("timed out", "orders"):
                for match in page.items:
                    print(match.run, match.task, match.text)

        `workflow`, `until`: select runs, as in `runs`. Services are included.
        `since`: searches the attempts that were running then, and all later ones.

        The search goes on only while you ask for pages. Check each page's `unsearched` for logs
        that are gone or can't be read now.
        """
        query = {
            "grep": text,
            "workflow": workflow,
            "since": utc_text(since),
            "until": utc_text(until),
        }
        while True:
            page = self._api.get("/logs:search", LogSearchPage, query)
            yield page
            if page.next is None:
                return
            query["cursor"] = page.next

    def events(self, run: AnyRun, after: int = 0, *, minimal: bool = False) -> Iterator[RunEvent]:
        """Yields a run's past events, and then new ones until the run ends.

        `after`: resumes after the event with this `revision`.
        `minimal`: omits the events of tasks that succeed on the first attempt.
        """
        id = self._id(run)
        path = f"{API}/runs/{id}/events"
        return follow_events(self._transport, path, after, lambda: self.run(id).final, minimal)
