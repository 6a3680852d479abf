"""The environment of the programs of Grampus that a node starts."""

from __future__ import annotations

import os
from collections.abc import Mapping

from grampus.system import kept_release


def child_environment(environ: Mapping[str, str]) -> dict[str, str]:
    """Returns `environ` without the node's token. If this process has a copy of its release, the
    child uses it too, because the installation may have been replaced by now."""
    env = {name: text for name, text in environ.items() if name != "GRAMPUS_TOKEN"}
    if own := kept_release.variables():
        startup = f"{kept_release.import_root()}/grampus/tasks/startup/child"
        paths = filter(None, (startup, env.get("PYTHONPATH")))
        env |= own | {"PYTHONPATH": os.pathsep.join(paths)}
    return env
