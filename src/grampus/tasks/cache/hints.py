"""Lets a watched Python process tell the watcher what its system calls don't show.

A hint is the lookup of a path that can't exist. So it needs no descriptor, works in every thread
and child process, and arrives in order with the other calls.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable

#: Set in the environment of a watched task.
WATCHED = "GRAMPUS_WATCHED"
HINT = "/dev/null/grampus/"
#: Where an environment has its copy of the project, from which workspace members are imported.
INSTALLED_PROJECT = "/project"
#: The modules that list folders and open source files to import them, or to show a line. A batch
#: lists its folders to watch them.
_IMPORTERS = frozenset({
    "importlib._bootstrap_external", "_frozen_importlib_external", "importlib.metadata",
    "importlib_metadata", "tokenize", "grampus.system.file_events",
})  # fmt: skip
#: In a batch, it stands between `os.listdir` and its caller.
_GO_BETWEEN = "grampus.tasks.shared_state.folder_events"
_sent: set[tuple[str, str]] = set()


def hint(kind: str, text: str) -> None:
    if (kind, text) not in _sent and "\0" not in text:
        _sent.add((kind, text))
        os.access(f"{HINT}{kind}/{text}", os.F_OK)


def forget_sent() -> None:
    """For a fork, whose watcher hasn't seen all hints of its parent."""
    _sent.clear()


def watch_imports(folder: str) -> None:
    """Marks what Python reads only to import modules, in `folder` and in the installed project.
    Without the mark, all names in a listing count, and all bytes of a source file."""
    folders = folder, sys.prefix + INSTALLED_PROJECT

    class Finder:
        def find_spec(self, name: str, path: object = None, target: object = None) -> None:
            hint("import", name.rpartition(".")[2])

    def on_event(event: str, arguments: tuple[object, ...]) -> None:
        if event == "pickle.find_class":  # An input can bring a function that no code names.
            hint("unpickled", str(arguments[1]).partition(".")[0])
        if event not in ("open", "os.listdir", "os.scandir"):
            return
        path = arguments[0]
        if isinstance(path, str) and path.startswith(folders):
            caller = sys._getframe().f_back
            while caller is not None and caller.f_globals.get("__name__") == _GO_BETWEEN:
                caller = caller.f_back
            if caller is not None and caller.f_globals.get("__name__") in _IMPORTERS:
                os.access(f"{HINT}importing/", os.F_OK)

    sys.meta_path.insert(0, Finder())
    sys.addaudithook(on_event)


def watch_function(wrapper: type) -> None:
    """In a watched task, reports each function that is taken from an instance of `wrapper`."""
    attribute = "__wrapped__"

    def read(self: object) -> object:
        function = vars(self)[attribute]
        hint("function", getattr(function, "__name__", ""))
        return function

    def write(self: object, function: object) -> None:
        vars(self)[attribute] = function

    if WATCHED in os.environ:
        setattr(wrapper, attribute, property(read, write))


def watch_fields(context: type) -> None:
    """In a watched task, reports each field that is read from an instance of `context`."""
    usual: Callable[[object, str], object] = vars(context)["__getattribute__"]

    def read(self: object, name: str) -> object:
        if sys._getframe(1).f_code.co_name != "__post_init__":
            hint("context", name)
        return usual(self, name)

    if WATCHED in os.environ:
        context.__getattribute__ = read  # type: ignore[method-assign, assignment]
