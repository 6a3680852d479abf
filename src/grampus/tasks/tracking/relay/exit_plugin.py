"""Gives MLflow's client a plugin that says when a request comes from its exit hook.

That hook reports every open run as FINISHED, even after a crash, and nothing else tells it from a
call of `end_run`. Such a call in a `finally` does the same. The plugin also names the line that
starts a run, which tells unnamed runs apart.
"""

from __future__ import annotations

import os
import zipfile

#: Its value is CRASHED after an uncaught exception, and RAISING while one is being handled.
EXIT_HEADER, CRASHED, RAISING = "X-Grampus-Exit", "crashed", "raising"
CALLER_HEADER = "X-Grampus-Caller"
_NAME = "grampus_mlflow_exit"
#: It runs in the task's Python, which may be old. Without a list of files, MLflow doesn't add the
#: package to the requirements of a model.
_SOURCE = f"""\
import sys
import threading
import traceback
from urllib.parse import quote


def find_caller():
    found = None
    for frame, _ in traceback.walk_stack(sys._getframe()):
        name = frame.f_code.co_name
        is_start = name in ("start_run", "create_run") or (frame is found and name == "wrapper")
        if is_start and str(frame.f_globals.get("__name__")).startswith("mlflow."):
            found = frame.f_back
    return found and quote("%s:%s" % (found.f_globals.get("__name__"), found.f_lineno))


class Headers:
    def in_context(self):
        return self.is_exiting() or sys.exc_info()[0] is not None or bool(find_caller())

    def is_exiting(self):
        return not threading.main_thread().is_alive() and (
            threading.current_thread() is threading.main_thread()
        )

    def request_headers(self):
        caller = find_caller()
        if caller:
            return {{"{CALLER_HEADER}": caller}}
        if not self.is_exiting():
            return {{"{EXIT_HEADER}": "{RAISING}"}}
        return {{"{EXIT_HEADER}": "{CRASHED}" if hasattr(sys, "last_value") else "exit"}}
"""


def install(folder: str) -> dict[str, str]:
    """Writes the plugin into an empty folder, and returns the variables that activate it."""
    # Python imports from a wheel, but `pip freeze` doesn't list it.
    path, info = os.path.join(folder, f"{_NAME}-1-py3-none-any.whl"), f"{_NAME}-1.dist-info"
    with zipfile.ZipFile(path, "w") as wheel:
        wheel.writestr(f"{_NAME}.py", _SOURCE)
        wheel.writestr(f"{info}/METADATA", f"Metadata-Version: 2.1\nName: {_NAME}\nVersion: 1\n")
        entry_point = f"[mlflow.request_header_provider]\ngrampus = {_NAME}:Headers\n"
        wheel.writestr(f"{info}/entry_points.txt", entry_point)
    return {"PYTHONPATH": os.pathsep.join(filter(None, [os.environ.get("PYTHONPATH"), path]))}
