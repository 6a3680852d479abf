"""Adapts `ray.init` to the task's cluster: see `adapting.py`."""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import Any

from grampus.tasks.engines.adapting import Patches, drop_arguments
from grampus.tasks.run_warnings import warn

#: The working directory of the executors.
FOLDER_VARIABLE = "_GRAMPUS_RAY_FOLDER"
_SIZES = ("num_cpus", "num_gpus", "object_store_memory")


def adapt(patches: Patches) -> None:
    patches.after_import("ray", lambda ray: patches.wrap(ray, "init", _init))


def _init(init: Callable[..., Any], /, address: str | None = None, **options: Any) -> Any:
    own = os.environ.get("RAY_ADDRESS")
    if address == "local":
        warn(
            'ray.init("local") starts a second cluster on one machine, and leaves the task\'s'
            " cluster idle. Call ray.init() without an address"
        )
    elif own and address in (None, "auto", own):
        drop_arguments("ray.init()", options, _SIZES)
        if (options.get("runtime_env") or {}).get("working_dir"):
            options["runtime_env"] = _stay_in_folder(dict(options["runtime_env"]))
    return init(address, **options)


def _stay_in_folder(runtime_env: dict[str, Any]) -> dict[str, Any]:
    """With `working_dir`, executors work in temporary copies, where their output would be lost."""
    folder = runtime_env["working_dir"]
    if os.path.realpath(folder) == os.environ.get(FOLDER_VARIABLE):
        del runtime_env["working_dir"]
    else:
        warn(
            f"Ray's executors work in temporary copies of {folder}, so files that they write to"
            " relative paths are lost. They already have the task's folder: remove `working_dir`"
            " from `runtime_env`, and list other code in `py_modules`"
        )
    return runtime_env
