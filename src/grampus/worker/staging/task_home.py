"""Gives uv a cache, and tasks a home folder if the worker's account has none.

Both are in the worker's folder, which tasks can see even if the node's data is hidden. A read-only
home remains the home of tasks, because it may have their settings, keys and models.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from grampus.system.user_folders import home_folder, is_usable
from grampus.system.uv_program import has_uv_cache
from grampus.tasks.installer.installer_settings import is_uv_offline

_HOME = "home"
#: Hidden files in `/` that the system has put there.
_NOT_SETTINGS = {".dockerenv", ".dockerinit", ".autorelabel", ".snapshots"}


def with_task_home(environ: Mapping[str, str], folder: Path) -> Mapping[str, str]:
    """Returns the worker's variables with a HOME for tasks. Makes it in the worker's `folder` if
    the account has none. Raises OSError."""
    if _is_home(home_folder(environ)):
        return environ
    home = (folder / _HOME).absolute()
    home.mkdir(mode=0o700, exist_ok=True)
    return {**environ, "HOME": str(home)}


def with_installer_cache(environ: Mapping[str, str], folder: Path) -> Mapping[str, str]:
    """Returns the worker's variables with a cache for installers. `folder` is the worker's."""
    is_chosen = environ.get("UV_CACHE_DIR") or environ.get("XDG_CACHE_HOME")
    # Without a network, only the cache that the account has filled is of any use.
    if is_chosen or (is_uv_offline(environ) and has_uv_cache(environ)):
        return environ
    # Unlike UV_CACHE_DIR, this doesn't override `cache-dir` in a uv.toml.
    return {**environ, "XDG_CACHE_HOME": str((folder / _HOME / ".cache").absolute())}


def _is_home(home: Path | None) -> bool:
    root = Path("/")
    if home is None:
        return False
    # Containers set HOME=/ for a user without a name.
    if home.is_dir() and (home != root or _has_settings(home)):
        return True
    # Root could make `/nonexistent`, but shouldn't.
    return (home == root or home.parent != root) and is_usable(home, to_write=True)


def _has_settings(home: Path) -> bool:
    """Returns True if somebody has put a hidden file or folder there, such as `.aws`."""
    return any(path.name not in _NOT_SETTINGS for path in home.glob(".*"))
