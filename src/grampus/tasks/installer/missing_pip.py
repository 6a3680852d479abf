"""Runs as `python -m pip` in a layer that can't use the worker's pip, or whose worker has none.

It uses the pip that comes with Python, else uv. It imports nothing of Grampus.
"""

from __future__ import annotations

import os
import runpy
import shutil
import sys
import sysconfig
import tempfile
from contextlib import suppress
from pathlib import Path


def main() -> None:
    folders = (
        Path(sysconfig.get_path("stdlib"), "ensurepip", "_bundled"),
        Path(sysconfig.get_config_var("WHEEL_PKG_DIR") or "/usr/share/python-wheels"),
    )
    for wheel in (each for folder in folders for each in folder.glob("pip-*.whl")):
        sys.path.insert(0, str(_unpacked(wheel)))
        del sys.modules["pip"]
        runpy.run_module("pip", run_name="__main__", alter_sys=True)
        return
    if not (uv := shutil.which("uv")):
        sys.exit("This worker has neither pip nor uv. Ask your admin to install one of them.")
    arguments = [each for each in sys.argv[1:] if each not in ("-y", "--yes")]
    os.execve(uv, [uv, "pip", *arguments], {**os.environ, "UV_PYTHON": sys.executable})


def _unpacked(wheel: Path) -> Path:
    """Returns a folder with the files of the wheel. From the wheel itself, pip would be compiled at
    each start."""
    folder = Path(sys.prefix, wheel.stem)
    if not folder.is_dir():
        aside = tempfile.mkdtemp(dir=sys.prefix)
        shutil.unpack_archive(wheel, aside, "zip")
        with suppress(OSError):  # Another process was faster.
            os.rename(aside, folder)
    return folder


if __name__ == "__main__":
    main()
