"""`grampus run logs`: prints the output of tasks."""

from __future__ import annotations

import re
import sys
from collections import deque
from collections.abc import Callable, Container, Iterable, Iterator
from enum import StrEnum
from itertools import groupby
from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.options import Connect, Format, Output, find_run
from grampus.cli.output import count_text, has_colours, note, print_json_line
from grampus.cli.run.filters import read_filters
from grampus.cli.run.progress import FAILED
from grampus.cli.task_names import task_name, workflow_name
from grampus.errors import NotFound, ServerUnreachable, UsageError

if TYPE_CHECKING:
    from datetime import datetime

    from grampus.sdk.answers import LogPiece, TaskRun
    from grampus.sdk.client import Client


#: Number of bytes at the end of a log in which `--tail` looks for lines. It is less than the server
#: sends in one piece.
MAX_TAIL_BYTES = 60_000
MAX_GREP_CHARS = 1000
#: Number of lines after which a search of many runs stops by default.
LINES = 100
#: Maximum number of other runs that are named.
MAX_SUB_RUNS = 5
_LINE = re.compile(r"[^\n]*\n|[^\n]+")
#: ANSI colours for the names of tasks. Red is left out, because it marks failures.
COLOURS = ("36", "33", "32", "35", "34", "96", "93", "92", "95", "94")


Grep = Annotated[
    str | None,
    typer.Option(
        metavar="TEXT", help="Only lines that contain this text. With --tail, the last N of them."
    ),
]
Timestamps = Annotated[
    bool,
    typer.Option("--timestamps", help="Prefix each line with its timestamp, to the second."),
]


class Stream(StrEnum):
    stdout = "stdout"
    stderr = "stderr"


def logs(
    connect: Connect,
    run: Annotated[
        str | None,
        typer.Argument(
            metavar="ID",
            help="Run ID, a unique prefix of it, or `last` for the newest run that you started."
            " Leave it out to search many runs with --grep.",
        ),
    ] = None,
    task: Annotated[
        str | None, typer.Argument(metavar="TASK", callback=task_name, help="Only this task.")
    ] = None,
    follow: Annotated[
        bool, typer.Option("-f", "--follow", help="Follow the output until the run ends.")
    ] = False,
    attempt: Annotated[
        int | None, typer.Option(min=1, metavar="N", help="Only this attempt.")
    ] = None,
    stream: Annotated[Stream | None, typer.Option(help="Only this stream.")] = None,
    tail: Annotated[
        int | None,
        typer.Option(
            min=1,
            metavar="N",
            help="Only the last N lines of each stream, of at most its last 60 kB. With -f, later"
            " lines follow.",
        ),
    ] = None,
    grep: Grep = None,
    timestamps: Timestamps = False,
    workflow: Annotated[
        str | None,
        typer.Option(metavar="NAME", callback=workflow_name, help="Search this workflow's runs."),
    ] = None,
    since: Annotated[
        str | None,
        typer.Option(metavar="TIME", help="Search what has run since then: 7d, 22:30, 2026-11-21."),
    ] = None,
    until: Annotated[
        str | None, typer.Option(metavar="TIME", help="Search runs created before then.")
    ] = None,
    limit: Annotated[
        int | None,
        typer.Option(
            min=1, metavar="N", help=f"Stop a search of many runs after N lines. Default: {LINES}."
        ),
    ] = None,
    output: Output = Format.text,
) -> None:
    """Print the output of tasks, or search it across runs.

    Without TASK, each line begins with the name of its task. With TASK, the output is printed
    unchanged; on a terminal a line shows where the next attempt begins. stdout and stderr are
    printed in the order in which they were written.

    Without ID, --grep searches all runs that you may see, newest first, and names the logs that it
    couldn't search. The text is literal and case-sensitive.

    Exit codes: 6 if a log of the run ID is gone, 3 if the worker or server that has a log is
    unreachable.

    \b
    Examples:
      grampus run logs last load -f
      grampus run logs --workflow orders --since 7d --grep "timed out"
    """
    check_grep(grep)
    if run is None:
        if grep is None:
            raise UsageError("name a run, such as `last`, or search many runs with --grep TEXT")
        _refuse(
            "only works with a run ID", follow=follow, attempt=attempt, stream=stream, tail=tail,
            timestamps=timestamps,
        )  # fmt: skip
        from grampus.cli.run.log_search import print_search

        wanted = read_filters([], since, until, workflow, [])
        with connect() as client:
            pages = client.search_logs(grep, workflow, since=wanted["since"], until=wanted["until"])
            print_search(pages, limit or LINES, output)
        return
    _refuse(
        "is for a search of many runs: leave out the run ID", workflow=workflow, since=since,
        until=until, limit=limit,
    )  # fmt: skip
    with connect() as client:
        view = find_run(client, run)
        lines = LinePrinter(named=task is None, timestamps=timestamps)
        told = False
        missing = MissingOutput()
        # With times, the server sends both streams in the order in which they were written.
        by_time = timestamps or stream is None
        left_out = _LeftOut(tail if grep is None else None)

        def read(follow: bool) -> Iterator[LogPiece]:
            last = tail is not None and grep is None
            found = client.logs(
                view.id, task, attempt=attempt, stream=stream, follow=follow,
                tail=MAX_TAIL_BYTES if last else None, grep=grep, timestamps=by_time,
            )  # fmt: skip
            return _from_whole_lines(found) if last else found

        if tail is None:
            pieces = read(follow)
        elif grep is not None or by_time:
            pieces = select_last(read, tail, follow)
        else:
            begun = {(t.name, a.attempt) for t in client.tasks(view.id) for a in t.attempts}
            pieces = last_lines(read(follow), tail, begun)
        try:
            for piece in pieces:
                told = True
                missing.add(piece)
                left_out.add(piece)
                if output is Format.json:
                    print_json_line(piece)
                else:
                    lines.add(piece)
        except NotFound as error:
            raise _with_task_name(client, view.id, task, error) from error
        if not told:
            what = "nothing was written" if grep is None else f"no line contains {grep}"
            if grep is None and task is None and any(map(_has_elements, client.tasks(view.id))):
                what = "no output outside of mapped or called tasks"
            note(what if view.final or follow else f"{what} yet")
            _name_sub_runs(client, view.id, task)
        if output is Format.text or not told:
            _name_elements(client, view.id, task, is_search=grep is not None)
        if output is Format.text:
            lines.end()
        for each in left_out.find():
            note(f"{each}: these are the last {MAX_TAIL_BYTES // 1000} kB; for all: without --tail")
        missing.check()


def _refuse(why: str, **options: object) -> None:
    """Raises UsageError if one of these options was given."""
    for name, value in options.items():
        if value not in (None, False):
            raise UsageError(f"--{name} {why}")


class MissingOutput:
    """Record of the output that is gone, or that is on nodes which do not answer."""

    def __init__(self) -> None:
        #: The last piece of each stream, because it says whether earlier notes still matter.
        self._last: dict[tuple[str, int, str], LogPiece] = {}

    def add(self, piece: LogPiece) -> None:
        if piece.missing or piece.silent_servers:
            self._last[_stream_of(piece)] = piece
        else:
            self._last.pop(_stream_of(piece), None)

    def check(self) -> None:
        """Raises ServerUnreachable if output cannot be read now, and NotFound if it is gone."""
        pieces = self._last.values()
        if names := ", ".join(sorted({name for each in pieces for name in each.silent_servers})):
            raise ServerUnreachable(
                f"output may be missing, because a server with copies does not respond: {names}"
            )
        if any(each.missing == "unreachable" for each in pieces):
            raise ServerUnreachable(
                "output is missing, because the worker that has it does not respond: try again when"
                " it is back; see: grampus worker list"
            )
        if tasks := list(dict.fromkeys(each.task for each in pieces)):
            more = f" and of {len(tasks) - 1} more" if len(tasks) > 1 else ""
            raise NotFound(f"the log of {tasks[0]}{more} is gone, in whole or in part")


def _name_sub_runs(client: Client, run: str, task: str | None) -> None:
    """Prints how to read the output of tasks that run as other runs, or were cached from one."""
    tasks = [each for each in client.tasks(run) if task in (None, each.name)]
    for each in tasks[:MAX_SUB_RUNS]:
        if each.attempts and (source := each.attempts[-1].cached_from):
            note(f"  {each.name} was cached:  grampus run logs {source} {each.name}")
    found = [each for each in tasks if each.sub_run is not None]
    for each in found[:MAX_SUB_RUNS]:
        note(f"  {each.name} runs as another run:  grampus run logs {each.sub_run}")
    if len(found) > MAX_SUB_RUNS:
        note(f"  {len(found) - MAX_SUB_RUNS} more:  grampus run list --parent {run}")


def _has_elements(task: TaskRun) -> bool:
    return task.elements is not None and task.elements.total > 0


def _name_elements(client: Client, run: str, task: str | None, *, is_search: bool) -> None:
    """Prints how to read the output of other members of a gang, and of the elements of a `map`.
    It is not printed here, because there may be 100,000 elements."""
    for each in client.tasks(run):
        if each.members and task == each.name:
            other = next((m for m in each.members[1:] if m.blamed), each.members[1])
            note(f"{task} has {len(each.members)} members, and this was the log of {task}.0:")
            note(f"  grampus run logs {run} {other.task}")
        if each.elements is None or not _has_elements(each) or task not in (None, each.name):
            continue
        failed = next(client.elements(run, each.name, state=FAILED), None)
        name = f"{each.name}.0" if failed is None else failed.name
        which = "whose logs were not searched" if is_search else "with a log for each"
        note(f"{each.name} ran for {count_text(each.elements.total, 'element')}, {which}:")
        note(f"  grampus run logs {run} {name}")


def _from_whole_lines(pieces: Iterable[LogPiece]) -> Iterator[LogPiece]:
    """Yields the last bytes of each stream, without the partial line with which they begin. It is
    kept if it is all that there is."""
    import msgspec

    seen = set()
    for piece in pieces:
        key = _stream_of(piece)
        if piece.text and key not in seen:
            seen.add(key)
            part, newline, rest = piece.text.partition("\n")
            if piece.offset > 0 and rest:
                offset = piece.offset + len((part + newline).encode())
                piece = msgspec.structs.replace(piece, offset=offset, text=rest)
        yield piece


class _LeftOut:
    """Record of the streams of which `--tail` prints fewer lines than requested, although they have
    more."""

    def __init__(self, tail: int | None) -> None:
        self._tail = tail
        #: Position of the first piece of a stream, and number of printed lines.
        self._seen: dict[tuple[str, int, str], tuple[int, int]] = {}

    def add(self, piece: LogPiece) -> None:
        if self._tail is not None and piece.text:
            begin, lines = self._seen.get(_stream_of(piece), (piece.offset, 0))
            self._seen[_stream_of(piece)] = begin, lines + len(_LINE.findall(piece.text))

    def find(self) -> list[str]:
        """Returns the names of these streams."""
        return [
            f"{task} attempt {attempt} {stream}"
            for (task, attempt, stream), (begin, lines) in self._seen.items()
            if begin > 0 and lines < (self._tail or 0)
        ]


def _with_task_name(client: Client, run: str, task: str | None, error: NotFound) -> NotFound:
    """Returns `error`, or one that suggests a similar name if the run has no such task."""
    from grampus.domain.scalars.suggestions import did_you_mean

    tasks = {} if task is None else {each.name: each for each in client.tasks(run)}
    if task is None or task in tasks:
        return error
    owner = tasks.get(task.partition(".")[0])
    if owner is not None and owner.elements is not None and owner.elements.total:
        first, last = f"{owner.name}.0", f"{owner.name}.{owner.elements.total - 1}"
        return NotFound(f"run {run} has no log of `{task}`: the elements are {first} to {last}")
    if owner is not None and owner.members:
        first, last = owner.members[0].task, owner.members[-1].task
        return NotFound(f"run {run} has no log of `{task}`: the members are {first} to {last}")
    names = list(tasks)
    return NotFound(f"run {run} has no task `{task}`{did_you_mean(task, names)}")


def check_grep(text: str | None) -> None:
    """Raises UsageError if the value of `--grep` is empty, too long or has several lines."""
    if text is not None and ("\n" in text or not 0 < len(text) <= MAX_GREP_CHARS):
        raise UsageError(f"--grep needs a text of one line, at most {MAX_GREP_CHARS} characters")


def select_last(
    read: Callable[[bool], Iterable[LogPiece]], count: int, follow: bool
) -> Iterator[LogPiece]:
    """Yields the last `count` lines of each stream, and with `follow` all later output.

    `read(False)` returns the present pieces, and `read(True)` also those that follow. Pieces may be
    short, because they are divided by time or contain only selected lines."""
    import msgspec

    from grampus.sdk.http.streams import new_part

    seen: dict[tuple[str, int, str], int] = {}
    #: The last lines of each stream, each with the number of its piece, by which they are sorted.
    last: dict[tuple[str, int, str], deque[tuple[int, LogPiece]]] = {}
    #: Notes of the server, which keep their place between the lines: the last one of a stream tells
    #: whether output may be missing.
    told: list[tuple[int, LogPiece]] = []
    for number, piece in enumerate(read(False)):
        key = _stream_of(piece)
        seen[key] = piece.next
        if piece.text:
            _add_lines(last.setdefault(key, deque(maxlen=count)), number, piece)
        else:
            told.append((number, piece))
    lines = [*told, *(line for stream in last.values() for line in stream)]
    for _, same in groupby(sorted(lines, key=lambda line: line[0]), lambda line: line[0]):
        parts = [piece for _, piece in same]
        text = "".join(part.text for part in parts)
        yield msgspec.structs.replace(parts[0], next=parts[-1].next, text=text)
    if follow:
        notes: dict[tuple[str, int, str], str] = {}
        for piece in read(True):
            if (new := new_part(piece, seen, notes)) is not None:
                yield new


def _stream_of(piece: LogPiece) -> tuple[str, int, str]:
    return piece.task, piece.attempt, piece.stream


def _add_lines(last: deque[tuple[int, LogPiece]], number: int, piece: LogPiece) -> None:
    """Adds each line of a piece. The first one may continue the last line."""
    import msgspec

    offset = piece.offset
    for line in _LINE.findall(piece.text):
        end = offset + len(line.encode())
        if last and not last[-1][1].text.endswith("\n"):
            _, begun = last.pop()
            line, offset = begun.text + line, begun.offset
        skipped = piece.skipped if offset == piece.offset else 0
        part = msgspec.structs.replace(piece, offset=offset, next=end, text=line, skipped=skipped)
        last.append((number, part))
        offset = end


def last_lines(
    pieces: Iterable[LogPiece], count: int, begun: Container[tuple[str, int]]
) -> Iterator[LogPiece]:
    """Yields the pieces, but of the first one of each stream only its last `count` lines.

    The first piece contains all present output, up to MAX_TAIL_BYTES. `begun` contains task and
    number of the attempts that had started by then. The output of later attempts is not cut."""
    import msgspec

    seen = set()
    for piece in pieces:
        key = (piece.task, piece.attempt, piece.stream)
        if piece.text and key not in seen:
            seen.add(key)
            lines = piece.text.removesuffix("\n").split("\n")
            if len(lines) > count and (piece.task, piece.attempt) in begun:
                left_out = sum(len(line) + 1 for line in lines[:-count])
                offset = piece.offset + len(piece.text[:left_out].encode())
                text = piece.text[left_out:]
                piece = msgspec.structs.replace(piece, offset=offset, text=text, skipped=0)
        yield piece


class LinePrinter:
    """Prints pieces of logs as whole lines, so that the output of two tasks never shares a line.

    `named`: whether each line begins with the name of its task. `timestamps`: whether it begins
    with its time. With neither, the output is printed unchanged and immediately."""

    def __init__(self, named: bool, timestamps: bool = False) -> None:
        self._named = named
        self._timestamps = timestamps
        self._rest: dict[tuple[str, int, str], str] = {}
        #: When the newest output of each stream was written.
        self._times: dict[tuple[str, int, str], datetime | None] = {}
        #: Colour of each task, in the order of their first lines. Used only on a terminal.
        self._colours: dict[str, str] = {}
        #: The attempt that was printed last, and whether its line is complete.
        self._attempt, self._ends_line = 0, True

    def add(self, piece: LogPiece) -> None:
        if piece.note:
            note(f"{piece.task} attempt {piece.attempt} {piece.stream}: {piece.note}")
        key = _stream_of(piece)
        if piece.skipped:
            self._end_line(key)
            note(
                f"{piece.task} attempt {piece.attempt}: {piece.skipped} bytes are missing, because"
                " the log was too long"
            )
        if not piece.text:
            return
        if not self._named:
            self._mark_attempt(piece.attempt)
        if not self._named and not self._timestamps:
            sys.stdout.write(piece.text)
            self._ends_line = piece.text.endswith("\n")
            sys.stdout.flush()
            return
        for other in [k for k in self._rest if k[0] == key[0] and k[1] < key[1]]:
            # Earlier attempts of the task have ended, so their last lines are complete.
            self._print(other, [self._rest.pop(other)])
        self._times[key] = piece.at
        *whole, rest = (self._rest.pop(key, "") + piece.text).split("\n")
        if whole:
            self._print(key, whole)
        if rest:
            self._rest[key] = rest
        sys.stdout.flush()

    def end(self) -> None:
        for key, rest in self._rest.items():
            self._print(key, [rest])
        sys.stdout.flush()

    def _end_line(self, key: tuple[str, int, str]) -> None:
        """Ends the line before a gap, so that it does not form one with the text after it."""
        if key in self._rest:
            self._print(key, [self._rest.pop(key)])
        elif not self._ends_line:
            sys.stdout.write("\n")
            self._ends_line = True
        sys.stdout.flush()

    def _mark_attempt(self, attempt: int) -> None:
        """Prints a line between two attempts on a terminal. Programs get the output unchanged."""
        if self._attempt not in (0, attempt) and sys.stdout.isatty():
            sys.stdout.write(f"{'' if self._ends_line else chr(10)}==> attempt {attempt} <==\n")
        self._attempt = attempt

    def _print(self, key: tuple[str, int, str], lines: list[str]) -> None:
        """Prints lines with one write, because a log can have millions of them."""
        head = ""
        if self._named:
            number = f"/{key[1]}" if key[1] > 1 else ""
            head = f"{key[0]}{number} |"
            if has_colours(sys.stdout):
                code = self._colours.setdefault(key[0], COLOURS[len(self._colours) % len(COLOURS)])
                head = f"\x1b[{code}m{head}\x1b[0m"
            head += " "
        if self._timestamps:
            at = self._times.get(key)
            head += "- " if at is None else f"{at:%Y-%m-%dT%H:%M:%SZ} "
        sys.stdout.write(head + f"\n{head}".join(lines) + "\n")
