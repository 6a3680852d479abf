"""Finds uv, which is installed with Grampus, and checks that it has a cache."""

from __future__ import annotations

import shutil
from collections.abc import Mapping

from grampus.system.user_folders import home_folder, is_usable


def find_uv(path: str | None = None) -> str | None:
    """Returns the uv that came with Grampus, or else the one on `path`."""
    try:
        from uv import find_uv_bin

        return find_uv_bin()
    except (ImportError, FileNotFoundError):
        return shutil.which("uv", path=path)


def has_uv_cache(env: Mapping[str, str]) -> bool:
    """Returns True if a variable chooses uv's cache, or uv can write to the one in the home."""
    if env.get("UV_CACHE_DIR") or env.get("XDG_CACHE_HOME"):
        return True
    home = home_folder(env)
    return home is not None and is_usable(home / ".cache" / "uv", to_write=True)
