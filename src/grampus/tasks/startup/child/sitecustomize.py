# The programs that a node starts find this file through PYTHONPATH. The worker's own Python
# then imports Grampus from the copy that contains this file, even if the installation is gone. Any
# other Python is left as it was. It may be of any age, so the syntax here has to be old.
import os
import sys


def _use_copy():  # type: ignore[no-untyped-def]
    here = os.path.dirname(__file__)
    packages = here.rsplit("/", 4)[0]
    with open(os.path.join(os.path.dirname(packages), "origin"), "rb") as file:
        prefix = file.read().split(b"\n")[1]
    position = sys.path.index(here)
    del sys.path[position]
    is_workers = hasattr(os, "fsdecode") and os.fsdecode(prefix) == sys.prefix
    if is_workers and packages not in sys.path:
        sys.path.insert(position, packages)
    # This file hides the interpreter's own. If there is none, `site` ignores the error.
    ours = sys.modules.pop("sitecustomize")
    try:
        __import__("sitecustomize")
    finally:
        sys.modules.setdefault("sitecustomize", ours)


if __name__ == "sitecustomize":
    _use_copy()  # type: ignore[no-untyped-call]
