"""`grampus workbench`: opens notes in JupyterLab, and starts its server if it does not run."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.options import Connect, Yes
from grampus.errors import UsageError
from grampus.system.portable import IS_LINUX

if TYPE_CHECKING:
    from grampus.sdk.answers import ServiceInfo
    from grampus.sdk.client import Client

#: Timeout in seconds for the start of the notebook server.
READY_WITHIN_S = 300


def workbench(
    connect: Connect,
    note: Annotated[
        str | None,
        typer.Argument(
            metavar="NOTE", help="Path of a notebook to open, or a local folder, such as `.`"
        ),
    ] = None,
    print_only: Annotated[
        bool, typer.Option("--no-browser", help="Print the URL instead of opening a browser.")
    ] = False,
    name: Annotated[
        str | None,
        typer.Option(
            "--name",
            metavar="NAME",
            help="Name of the folder in the cluster. Default: its local name.",
        ),
    ] = None,
    join: Annotated[
        bool,
        typer.Option("--join", help="Sync with an existing folder of the same name."),
    ] = False,
    yes: Yes = False,
    editor: Annotated[
        bool,
        typer.Option("--editor", help="Print the address of a Jupyter server for your editor."),
    ] = False,
    expires: Annotated[
        str | None,
        typer.Option(metavar="DURATION", help="How long that address works. Default: 7d."),
    ] = None,
) -> None:
    """Open notebooks in JupyterLab, in your browser.

    Cells run on the workers of the cluster. They continue when you close the page, and when servers
    stop or fail. The first start takes some seconds.

    With a folder of this machine, cells and terminals run in that folder, and its files are synced
    with the cluster until you press Ctrl-C. The command asks before the first upload.

    \b
    Examples:
      grampus workbench                      all notes
      grampus workbench reports/june.ipynb   this one
      grampus workbench .                    work in this folder or git checkout
      grampus workbench --editor             use the kernels in VS Code or PyCharm

    The workers need JupyterLab. Run `grampus doctor` on a worker for the command that adds it."""
    import threading
    from urllib.parse import quote

    from grampus.cli.service.browser import open_service
    from grampus.domain.service import WORKBENCH

    def open_page(path: str | None) -> bool:
        page = "lab" if path is None else f"lab/tree/{quote(path.strip('/'))}"
        command = " ".join(filter(None, ("grampus workbench", path, "--no-browser")))
        return open_service(connect, WORKBENCH, command, print_only, page)

    if editor:
        from grampus.cli.workbench.editor import serve_editor

        if note is not None or name is not None or join:
            raise UsageError("--editor takes no notebook or folder: open it in your editor")
        with connect() as client:
            _start_server(client)
        serve_editor(connect, "7d" if expires is None else expires)
        return
    if expires is not None:
        raise UsageError("--expires is for an editor: grampus workbench --editor --expires 1d")
    with connect() as client:
        if note is not None and _is_local(note, client):
            from grampus.cli.workbench.folder_choice import find_folder
            from grampus.cli.workbench.folder_sync import SyncedFolder

            folder, inner = find_folder(note)
            config = connect.config()
            synced = SyncedFolder(client, config, folder, name, yes, join)
            _start_server(client)
            with synced.syncing():
                if not open_page(f"{synced.name}/{inner}".rstrip("/")):
                    threading.Event().wait()
            return
        if name is not None:
            raise UsageError("--name is for a folder of this machine: grampus workbench . --name X")
        if join:
            raise UsageError("--join is for a folder of this machine: grampus workbench . --join")
        _start_server(client)
    open_page(note)


def _start_server(client: Client) -> None:
    """Starts the notebook server unless it runs, and waits for it. Raises Refused."""
    from grampus.cli.output import escape, note
    from grampus.domain.service import WORKBENCH
    from grampus.errors import Refused

    def show(info: ServiceInfo) -> None:
        if info.note and not info.ready:
            note(f"the notebook server starts: {escape(info.note)}")

    client.interpreters.start_workbench()
    try:
        found = client.service(WORKBENCH).wait(READY_WITHIN_S, show)
    except KeyboardInterrupt:
        note("\nthe notebook server is still starting: grampus workbench opens it later")
        raise typer.Exit(130) from None
    except TimeoutError as error:
        why = f"why: grampus service explain {WORKBENCH}"
        raise Refused(f"{error}; it is still starting\n  {why}") from None
    if found.failing and not found.ready:
        raise Refused(f"the notebook server does not start: {found.note}")


def _is_local(text: str, client: Client) -> bool:
    if IS_LINUX:
        from grampus.cli.workbench.folder_choice import is_local

        return is_local(text, client)
    if (text.startswith(".") or os.path.isabs(text)) and os.path.exists(text):
        raise UsageError(
            "linking a folder needs Linux. To upload files, use `grampus notebook put`"
        )
    return False
