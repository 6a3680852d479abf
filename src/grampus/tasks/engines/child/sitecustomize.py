# A task's command finds this file through PYTHONPATH. When it first imports its engine, the calls
# that connect to it are adapted. The command may start any Python, so the syntax has to be old.
# mypy: ignore-errors
import os
import sys

_PACKAGES = {"dask": ("dask", "distributed"), "ray": ("ray",)}


class _Finder:
    def __init__(self, engine, folders):
        self._engine, self._folders = engine, folders

    def find_spec(self, name, *ignored):
        if name not in _PACKAGES[self._engine]:
            return None
        from importlib.util import find_spec

        sys.meta_path = [each for each in sys.meta_path if each is not self]
        path = list(sys.path)
        sys.path.extend(self._folders)
        try:
            from grampus.tasks.engines.adapting import adapt_calls

            adapt_calls(self._engine)
        except ImportError:  # Its environment has an older Grampus.
            return None
        finally:
            sys.path[:] = path
        return find_spec(name)


def _add_finder():
    sys.path.remove(os.path.dirname(__file__))
    given = os.environ.get("_GRAMPUS_ENGINE_CALLS", "").split(os.pathsep)
    if hasattr(sys, "implementation") and given[0] == sys.implementation.cache_tag:
        sys.meta_path.insert(0, _Finder(given[1], given[2:]))
    # This file hides the next one. If there is none, `site` ignores the error.
    ours = sys.modules.pop("sitecustomize")
    try:
        __import__("sitecustomize")
    finally:
        sys.modules.setdefault("sitecustomize", ours)


if __name__ == "sitecustomize":
    _add_finder()
