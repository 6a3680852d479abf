"""Defines options and arguments that many commands share, and creates the client from them."""

from __future__ import annotations

import sys
from enum import StrEnum
from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.output import note
from grampus.cli.task_names import task_name
from grampus.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from grampus.cli.transfer_progress import ProgressLine
    from grampus.config import Config
    from grampus.http_client.address import Address
    from grampus.http_client.transport import Transport
    from grampus.sdk.answers import Run
    from grampus.sdk.client import Client


#: Exit code when the user answers no to a question: the same as for an interrupted command.
INTERRUPTED = 130


class Format(StrEnum):
    text = "text"
    json = "json"


Server = Annotated[
    str | None,
    typer.Option(
        metavar="URL[,URL…]",
        help="Servers to try in this order (default: $GRAMPUS_SERVER, else your node).",
    ),
]
TokenFile = Annotated[
    str | None,
    typer.Option(
        metavar="FILE",
        help="File with the API token (default: the token in $GRAMPUS_TOKEN, else your node's).",
    ),
]
PassEnv = Annotated[
    list[str] | None,
    typer.Option(
        metavar="NAME",
        help="Also pass this environment variable to tasks: a name, or a pattern such as 'AWS_*';"
        " may be repeated, '' for none. PATH, CUDA_VISIBLE_DEVICES, LD_LIBRARY_PATH and similar"
        " ones are always passed (default: as at the last start).",
    ),
]
Gpus = Annotated[
    str | None,
    typer.Option(
        metavar="all|N,…",
        help="GPUs to offer to tasks: all, none, or numbers such as 0,1. Tasks then see only the"
        " GPUs that they ask for (default: as at the last start, else none).",
    ),
]
Labels = Annotated[
    list[str] | None,
    typer.Option(
        "--label",
        metavar="NAME=VALUE",
        help="A label that tasks can ask for, such as network=ib; may be repeated, '' for none"
        " (default: as at the last start).",
    ),
]
Memory = Annotated[
    str | None,
    typer.Option(
        metavar="SIZE",
        help="Memory that tasks can reserve, such as 64G (default: as at the last start, else all:"
        " the machine's, less a tenth or 2 GiB).",
    ),
]
Cpu = Annotated[
    str | None,
    typer.Option(
        metavar="N",
        help="CPUs that tasks can reserve (default: as at the last start, else all).",
    ),
]
CheckpointDir = Annotated[
    str | None,
    typer.Option(
        metavar="DIR",
        help="Directory for the checkpoints of tasks. With a shared disk, they can continue on"
        " another worker (default: as at the last start, else in the data folder).",
    ),
]
LogLevel = Annotated[
    str | None,
    typer.Option(
        metavar="LEVEL",
        help="How much the node logs: debug, info, warning or error (default: info, or warning for"
        " `grampus up`).",
    ),
]
LogFormat = Annotated[
    str | None,
    typer.Option(metavar="FORMAT", help="Format of the node's log: text or json (default: text)."),
]
Authority = Annotated[
    str | None,
    typer.Option(
        "--ca",
        metavar="FILE",
        help="CA certificate that servers must have (default: $GRAMPUS_CA, else your node's or the"
        " system's).",
    ),
]
CONNECTION_OPTIONS = {"server": Server, "token_file": TokenFile, "ca": Authority}
Output = Annotated[Format, typer.Option("-o", "--output", help="Output format.")]
Yes = Annotated[bool, typer.Option("--yes", help="Do not ask for confirmation.")]
RunArgument = Annotated[
    str,
    typer.Argument(
        metavar="ID",
        help="Run ID, a unique prefix of it, or `last` for the newest run that you started.",
    ),
]
TaskArgument = Annotated[
    str | None,
    typer.Argument(metavar="TASK", callback=task_name, help="Only this task of the run."),
]
DataFolder = Annotated[
    str | None,
    typer.Option(
        "--data",
        metavar="DIR",
        help="Data folder of the node (default: $GRAMPUS_DATA, else ~/.local/share/grampus).",
    ),
]


class Connect:
    """Creates clients from `--server`, `--token-file` and `--ca`.

    A command gets these options by taking a parameter `connect: Connect`. Nothing is read before
    the first call, so the command can check its input and ask questions first."""

    def __init__(self, ctx: typer.Context, **given: str | None) -> None:
        before = ctx.find_root().params
        self._stale = bool(before.get("stale"))
        #: For `load_config`. Options after the command's name override those before it.
        self.flags: dict[str, object | None] = {
            name: before.get(name) if given.get(name) is None else given[name]
            for name in CONNECTION_OPTIONS
        }
        #: Is called with each new transport, including those of clients.
        self.on_transport: Callable[[Transport], None] = lambda transport: None

    def __call__(self) -> Client:
        """Returns a client that says on stderr when it waits for a server or reads stale data."""
        from grampus.sdk.client import Client

        client = Client(config=self.config(), stale=self._stale)
        self.on_transport(client._transport)
        client.on_silence(_print_silence)
        client.on_stale(_StaleNote())
        client.on_upload(_UploadNote())
        return client

    def config(self) -> Config:
        from grampus.config import load_config

        return load_config(self.flags)

    def transport(self) -> Transport:
        """Returns a transport for requests that a client has no method for. Close it after use."""
        from grampus.sdk.client import TIMEOUT
        from grampus.sdk.http.task_addresses import find_transport

        transport = find_transport(self.config(), None, TIMEOUT, stale=False)
        self.on_transport(transport)
        return transport

    def addresses(self) -> Sequence[Address]:
        """Returns the servers that `transport` begins with."""
        return self.transport().all_addresses()


class _UploadNote:
    """Shows the progress of a project's upload."""

    _line: ProgressLine | None = None

    def __call__(self, size: int, sent: int) -> None:
        from grampus.cli.transfer_progress import ProgressLine
        from grampus.sdk.models.transfer import TransferProgress

        self._line = self._line or ProgressLine()
        self._line(TransferProgress("uploading", sent, size))
        if sent == size:
            self._line.__exit__()
            self._line = None


class _StaleNote:
    """Callback that prints once that the output may be outdated."""

    def __init__(self) -> None:
        self._printed = False

    def __call__(self, unheard: int) -> None:
        """Prints the note, if this is the first stale answer. `unheard`: milliseconds since the
        server last heard from the leader."""
        if not self._printed:
            self._printed = True
            heard = "less than 1 s ago" if unheard < 1000 else f"{unheard / 1000:,.0f} s ago"
            note(f"possibly outdated: this server last heard from the leader {heard}")


def _print_silence(why: str) -> None:
    note(f"{why}: retrying for a minute" if why else "reconnected to a server")


def find_run(client: Client, text: str) -> Run:
    """Returns the run with this ID, unique prefix or `last`, and prints which one that is."""
    if text == "last":
        return _last(client)
    run = client.run(text)
    if run.id != text:
        note(f"{text} is run {run.id} of {run.workflow}")
    return run


def find_own_run(client: Client, text: str) -> Run:
    """Like `find_run`, for a command that changes or enters the run: `last` is only your own."""
    if text != "last":
        return find_run(client, text)
    if (run := client.last_started()) is None:
        raise UsageError(
            "you have started no run from this machine, so `last` would be somebody else's or a"
            " schedule's. Name the run by its ID, which `grampus run list` shows"
        )
    note(f"last is run {run.id} of {run.workflow}")
    return run


def _last(client: Client) -> Run:
    """Returns the newest run that this user started on this machine, or else the newest of all."""
    run, why = client.last_started(), ""
    if run is None:
        run, why = (
            client.run("last"),
            ": the newest of all, because you started none from this machine",
        )
    note(f"last is run {run.id} of {run.workflow}{why}")
    return run


def confirm(question: str, yes: bool) -> None:
    """Asks the user to confirm, and exits with 130 on any answer but yes.

    Raises UsageError if there is no terminal and `yes` is False."""
    if yes:
        return
    if not (sys.stdin.isatty() and sys.stderr.isatty()):
        raise UsageError(f"{question} There is no terminal to confirm on: use --yes")
    sys.stderr.write(f"{question} [y/N] ")
    sys.stderr.flush()
    if sys.stdin.readline().strip().lower() not in ("y", "yes"):
        note("nothing was changed")
        raise typer.Exit(INTERRUPTED)
