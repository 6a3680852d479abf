"""Downloads a service's records as a Parquet file."""

from __future__ import annotations

import tempfile
from pathlib import Path

from grampus.clock import SystemClock
from grampus.datasets.blobs import Fetch
from grampus.datasets.records.parquet import download, write_table
from grampus.domain.datasets.records import RECORDS_FILE
from grampus.errors import Refused


def download_records(folder: Path, root: str, fetch: Fetch, replace: bool) -> None:
    """Leaves the folder's other files alone. Raises Damaged."""
    target = folder / RECORDS_FILE
    if target.exists() and not replace:
        raise Refused(f"{target} exists. To overwrite it, pass --replace (in Python, replace=True)")
    try:
        folder.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(prefix=".partial-", dir=folder) as work:
            download(root, fetch, Path(work))
            write_table(Path(work), root, Path(work, RECORDS_FILE), SystemClock().now())
            Path(work, RECORDS_FILE).replace(target)
    except OSError as error:
        raise Refused(f"{folder} cannot be written: {error.strerror or error}") from error
