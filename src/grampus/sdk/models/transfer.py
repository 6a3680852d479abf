"""Reports the progress of transfers of model files."""

from __future__ import annotations

from collections.abc import Callable

from msgspec import Struct

#: Path of the parts of files in the API.
FILES = "/model-files"


class TransferProgress(Struct, frozen=True):
    """How far `Models.add` or `Models.download` is. Each step begins at 0.

    `step`: "reading" while files are hashed, "uploading" what the servers lack, or "downloading"
        from the servers or the hub.
    `done`, `total`: in bytes.
    """

    step: str
    done: int
    total: int


OnProgress = Callable[[TransferProgress], None]
IGNORE: OnProgress = lambda progress: None  # noqa: E731
