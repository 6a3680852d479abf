"""A program that describes the model in the folder `model`, as `grampus model add` would.

It runs none of the model's code. It prints the manifest, and the parts that aren't in the files.
"""

from __future__ import annotations

import errno
import os
import sys
from pathlib import Path
from typing import Any

from msgspec import msgpack

from grampus.errors import GrampusError
from grampus.sdk.models.prepare import prepare
from grampus.sdk.models.transfer import IGNORE
from grampus.sdk.models.upload import hash_files


def _confine(event: str, arguments: tuple[Any, ...]) -> None:
    """Keeps a line such as `-r ../token` from reading the server's files. Imports still work."""
    if event == "open" and not isinstance(arguments[0], int):
        path = Path(os.fsdecode(arguments[0])).resolve()
        is_import = sys._getframe(1).f_code.co_filename.startswith("<frozen ")
        if not (is_import or path.parent.suffix == ".dist-info" or path.is_relative_to(Path.cwd())):
            raise PermissionError(errno.EACCES, "it is outside of the model's folder")


def main() -> None:
    sys.addaudithook(_confine)
    try:
        prepared = prepare(Path("model"))
        manifest, parts = hash_files(prepared, IGNORE)
    except GrampusError as error:
        sys.exit(str(error))
    made = {
        hash: part.file.source
        for hash, part in parts.items()
        if isinstance(part.file.source, bytes)
    }
    sys.stdout.buffer.write(msgpack.encode((manifest.with_strict(prepared.strict), made)))


if __name__ == "__main__":
    main()
