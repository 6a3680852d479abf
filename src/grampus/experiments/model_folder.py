"""A program that describes the model in the folder `model`, as `grampus model add` would.

It runs none of the model's code. It prints the manifest, and the parts that aren't in the files.
Beside that folder is what `api/routes/services/model_task.py` has written about the model's task.
"""

from __future__ import annotations

import errno
import os
import sys
from functools import partial
from pathlib import Path
from typing import Any

from msgspec import json, msgpack

from grampus.errors import GrampusError, Refused
from grampus.experiments.messages import MakingTask
from grampus.sdk.models.formats.task_code import TaskCode, bundle_files
from grampus.sdk.models.prepare import prepare
from grampus.sdk.models.prepared import PreparedModel
from grampus.sdk.models.transfer import IGNORE
from grampus.sdk.models.upload import Part, hash_files


def _confine(event: str, arguments: tuple[Any, ...]) -> None:
    """Keeps a line such as `-r ../token` from reading the server's files. Imports still work."""
    if event == "open" and not isinstance(arguments[0], int):
        path = Path(os.fsdecode(arguments[0])).resolve()
        is_import = sys._getframe(1).f_code.co_filename.startswith("<frozen ")
        if not (is_import or path.parent.suffix == ".dist-info" or path.is_relative_to(Path.cwd())):
            raise PermissionError(errno.EACCES, "it is outside of the model's folder")


def _prepare() -> PreparedModel:
    if not Path("task.json").exists():
        return prepare(Path("model"))
    task = json.decode(Path("task.json").read_bytes(), type=MakingTask)
    archive = Path("code.zip")
    sent = bundle_files(archive, Path("code")) if archive.exists() else {}
    kept = {name: partial(_kept_file, name) for name in task.kept}
    return prepare(Path("model"), made_by=TaskCode(task.setup, lambda: sent, kept))


def _kept_file(name: str) -> Path:
    if not (path := Path("kept", name)).is_file():
        raise Refused(f"it needs the large file {name}: use `grampus model add --from-run`")
    return path


def _content(part: Part) -> bytes:
    if isinstance(part.file.source, bytes):
        return part.file.source
    with part.file.source.open("rb") as file:
        file.seek(part.offset)
        return file.read(part.size)


def main() -> None:
    sys.addaudithook(_confine)
    try:
        prepared = _prepare()
        manifest, parts = hash_files(prepared, IGNORE)
    except GrampusError as error:
        sys.exit(str(error))
    own = Path("code").resolve(), Path("kept").resolve()
    made = {
        hash: _content(part)
        for hash, part in parts.items()
        if isinstance(part.file.source, bytes)
        or any(map(part.file.source.resolve().is_relative_to, own))
    }
    sys.stdout.buffer.write(msgpack.encode((manifest.with_strict(True), made)))


if __name__ == "__main__":
    main()
