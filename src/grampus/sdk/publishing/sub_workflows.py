"""Finds the workflows that a trial takes along, because it calls them as functions."""

from __future__ import annotations

from functools import cache

from grampus.domain.workflow import called_by
from grampus.errors import Refused
from grampus.sdk.loading.load import load
from grampus.sdk.loading.loaded import Loaded
from grampus.system.text_files import display_path


def find_callees(tried: Loaded) -> list[Loaded]:
    """Also loads the files of imported ones. Those of installed packages are left out."""
    found, todo, load_once = {tried.workflow.name: tried}, [tried], cache(load)
    while todo:
        caller = todo.pop()
        for name in called_by(caller.workflow):
            if name in found:
                continue
            known = {each.workflow.name: each for each in caller.starts}
            if name not in known and (path := caller.declared_in.get(name)):
                known = {each.workflow.name: each for each in load_once(path)}
                if name not in known:
                    raise Refused(
                        f"{name} can't be tried, because applying {display_path(str(path))} leaves"
                        " it out. Start the trial from Python: Client().start(function, trial=True)"
                    )
            if name in known:
                found[name] = known[name]
                todo.append(known[name])
    return list(found.values())[1:]
