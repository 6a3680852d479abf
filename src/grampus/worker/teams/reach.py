"""Opens a path for the worker as its team would, so that a link leads nowhere else.

Tasks can replace anything with a link at any moment. So the kernel follows none: they are resolved
here, the team's view judges the result, and that is opened only if it still has no link.
"""

from __future__ import annotations

import errno
import os
import posix  # Its functions are the real ones, whatever `guard` does to `os`.
import re
import stat
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from functools import lru_cache

from grampus.system.syscalls import open_without_links
from grampus.system.team_files import is_team_path, root_of
from grampus.worker.process.isolation.walls import is_within
from grampus.worker.teams.view import TeamView

#: `teams/KEY/seen/PATH` isn't on the disk. It stands for PATH as that team sees it.
_SEEN = "/seen"
_MAX_LINKS = 40
#: For the worker, these are other processes than for a task.
_PROCESSES = re.compile(r"/proc/(\d+|self|thread-self)(/|\Z)")
#: The view of those who can write in each folder. Elsewhere, no link is followed.
_views: dict[str, TeamView] = {}
_real_root = lru_cache(maxsize=4096)(os.path.realpath)
acting_for = ContextVar[TeamView | None]("acting_for", default=None)


def set_view(folder: os.PathLike[str], view: TeamView) -> None:
    _views[os.path.realpath(folder)] = _views[os.fspath(folder)] = view


def as_seen(view: TeamView, path: str) -> str:
    """Returns the worker's name for an absolute path that a team has chosen."""
    return view.prefix + _SEEN + path


@contextmanager
def seen_by(view: TeamView | None) -> Iterator[None]:
    """Within the block, every path is one that the team has chosen."""
    token = acting_for.set(view)
    try:
        yield
    finally:
        acting_for.reset(token)


def open_in_reach(path: str, flags: int, mode: int = 0, *, changes: bool) -> int:
    """Like `os.open`. For `changes`, a link must stay in the team's own writable folders."""
    root = root_of(path)
    if root and acting_for.get() is None and "/../" not in f"{path}/" and not root.endswith(_SEEN):
        try:
            return open_without_links(_real_root(root) + path[len(root) :], flags, mode)
        except OSError as error:
            if error.errno != errno.ELOOP:
                raise
    view = _view_for(path)
    if view is not None:
        seen = _follow(path, view, last=not flags & (os.O_NOFOLLOW | os.O_EXCL))
        place = _locate(seen, view)
        if place is not None and view.is_own(seen):
            return open_without_links(place, flags, mode)
        if place is not None and not changes:
            fd = open_without_links(place, flags, mode)
            # With the descriptor of a folder, `rmtree` would delete what is in it.
            if flags & os.O_PATH or not stat.S_ISDIR(os.fstat(fd).st_mode):
                return fd
            os.close(fd)
    raise OSError(errno.EACCES, "it leads out of its team's folders", path)


def real_path(path: str) -> str:
    """Like `os.path.realpath`, but the result remains a path of the same team."""
    if (view := _view_for(path)) is None:
        return path
    with suppress(OSError):
        seen = _follow(path, view, last=True)
        place = _locate(seen, view)
        if place is not None and is_team_path(place):
            return place
        if place is not None and is_within(place, view.top):  # `teams` is a link to another disk.
            return view.prefix + place.removeprefix(view.top)
        return as_seen(view, seen)
    return path


def follow_links(view: TeamView, path: str) -> str:
    """Returns where a path leads for the team, or the path itself if it leads nowhere."""
    with suppress(OSError, ValueError):
        return _follow(as_seen(view, path), view, last=True)
    return path


def _view_for(path: str) -> TeamView | None:
    if (view := acting_for.get()) is not None:
        return view
    while path and path not in _views:
        path = path.rpartition("/")[0]
    return _views.get(path)


def _locate(seen: str, view: TeamView) -> str | None:
    return None if _PROCESSES.match(seen) else view.without_links(seen)


def _follow(path: str, view: TeamView, *, last: bool) -> str:
    """Returns where the links in a path lead for the team. That doesn't have to exist."""
    root = "" if acting_for.get() else root_of(path)
    done = _real_root(root) if root and not root.endswith(_SEEN) else ""
    todo, links = path[len(root) :].split("/")[::-1], 0
    while todo:
        name = todo.pop()
        if name == "..":
            done = done.rpartition("/")[0]
        elif name in ("", "."):
            continue
        elif (todo or last) and (target := _read_link(f"{done}/{name}", view)):
            if (links := links + 1) > _MAX_LINKS:
                raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), path)
            done = "" if target.startswith("/") else done
            todo += target.split("/")[::-1]
        else:
            done = f"{done}/{name}"
    return done or "/"


def _read_link(seen: str, view: TeamView) -> str:
    try:
        return posix.readlink(place) if (place := _locate(seen, view)) else ""
    except OSError:
        return ""
