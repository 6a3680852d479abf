"""Finds uv, which is installed with Grampus."""

from __future__ import annotations

import shutil


def find_uv(path: str | None = None) -> str | None:
    """Returns the uv that came with Grampus, or else the one on `path`."""
    try:
        from uv import find_uv_bin

        return find_uv_bin()
    except (ImportError, FileNotFoundError):
        return shutil.which("uv", path=path)
