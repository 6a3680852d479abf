"""Downloads all files that a task has kept, in one request."""

from __future__ import annotations

import tarfile
from collections.abc import Callable
from types import SimpleNamespace
from typing import IO, Any

from grampus.errors import ServerUnreachable
from grampus.http_client.connections import ExchangeFailed
from grampus.http_client.transport import DOWNLOAD_TIMEOUT_S, Transport
from grampus.sdk.http.documents import API
from grampus.sdk.operations.tracking import files_path


def read_all_files(
    transport: Transport, run: str, task: str, attempt: int, take: Callable[[str, IO[bytes]], None]
) -> None:
    """Calls `take` with the name and the content of each file."""
    path, query = f"{API}{files_path(run, task)}/", {"attempt": attempt}
    try:
        with transport.stream(path, query=query, read_timeout=DOWNLOAD_TIMEOUT_S) as body:
            stream: Any = SimpleNamespace(read=body.read_next)
            with tarfile.open(fileobj=stream, mode="r|") as archive:
                for member in archive:
                    if (content := archive.extractfile(member)) is not None:
                        take(member.name, content)
    except (ExchangeFailed, tarfile.TarError) as error:
        raise ServerUnreachable(f"the download of the files was interrupted: {error}") from error
