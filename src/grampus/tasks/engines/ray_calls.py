"""Adapts `ray.init`, Ray's jobs and its checkpoints to the task's cluster: see `adapting.py`."""

from __future__ import annotations

import os
import pkgutil
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from types import ModuleType
from typing import Any

from grampus.tasks.engines.adapting import Patches, drop_arguments, enter_subfolder, find_subfolder
from grampus.tasks.reports.run_warnings import warn

#: The address of the cluster's own job API, if the dashboard is on.
JOBS_VARIABLE = "_GRAMPUS_RAY_JOBS"
#: Where checkpoints go by default, or "" for Ray's own choice.
RESULTS_VARIABLE = "_GRAMPUS_RAY_RESULTS"
#: The file in which an executor says why the task has to fail (`Member.loss_file`).
LOSS_VARIABLE = "_GRAMPUS_RAY_LOSS"
_SETUP_HOOK = "worker_process_setup_hook"
_FOOTER_READER = "ray.data._internal.datasource_v2.formats.parquet.footer_reader"
_SIZES = ("num_cpus", "num_gpus", "object_store_memory")


def adapt(patches: Patches) -> None:
    patches.after_import("ray", lambda ray: patches.wrap(ray, "init", _init))
    patches.after_import(
        "ray.job_submission",
        lambda jobs: patches.wrap(jobs.JobSubmissionClient, "submit_job", _submit_job),
    )
    patches.after_import("ray.train.constants", partial(_share_results, patches))
    patches.after_import("ray.train._internal.storage", partial(_watch_storage, patches))
    patches.after_import(_FOOTER_READER, partial(_read_footers_on_head, patches))


def _share_results(patches: Patches, constants: ModuleType) -> None:
    """Helpers can't reach member 0's `~/ray_results`. Their trials would fail, and Tune would
    return the best of the others."""
    if (folder := os.environ.get(RESULTS_VARIABLE)) and hasattr(constants, "DEFAULT_STORAGE_PATH"):
        patches.replace(constants, "DEFAULT_STORAGE_PATH", folder)


def _read_footers_on_head(patches: Patches, module: ModuleType) -> None:
    """`read_parquet` spreads actors that don't restart, so a lost helper would fail the task."""
    with suppress(AttributeError):  # The class is private, and may move.
        on_head = module.ray.remote(num_cpus=0, resources={"node:__internal_head__": 0.001})
        patches.replace(module, "FooterReaderActor", on_head(module.FooterReader))


def _watch_storage(patches: Patches, storage: ModuleType) -> None:
    with suppress(AttributeError):  # The method is private, and may move.
        patches.wrap(storage.StorageContext, "_check_validation_file", _check_storage)


def _check_storage(check: Callable[[Any], None], context: Any) -> None:
    try:
        check(context)
    except RuntimeError:
        # Only member 0 can fail the task, so the helper passes this on.
        with suppress(KeyError, OSError), open(os.environ[LOSS_VARIABLE], "w") as file:
            file.write(
                f"trials can't reach {context.storage_fs_path}, so they have failed, and Tune has"
                " chosen among the rest. Remove `storage_path`, or set it to a bucket or to an"
                " absolute path in the task's folder"
            )
        raise


def _init(init: Callable[..., Any], /, address: str | None = None, **options: Any) -> Any:
    own = os.environ.get("RAY_ADDRESS")
    if address == "local":
        warn(
            'ray.init("local") starts a second cluster on one machine, and leaves the task\'s'
            " cluster idle. Call ray.init() without an address"
        )
    elif own and address in (None, "auto", own):
        drop_arguments("ray.init()", options, _SIZES)
        runtime_env = options.get("runtime_env")
        adapted = _follow_driver(dict(runtime_env or {}))
        # A `runtime_env` would replace the one in `job_config`.
        if runtime_env or (adapted and not options.get("job_config")):
            options["runtime_env"] = adapted
    return init(address, **options)


def _follow_driver(runtime_env: dict[str, Any]) -> dict[str, Any]:
    """On one machine, executors start in the driver's working directory."""
    subfolder = find_subfolder(".")
    if folder := runtime_env.get("working_dir"):
        if find_subfolder(folder) not in (".", subfolder or "."):
            _warn_of_copies(folder)
            return runtime_env
        subfolder = find_subfolder(runtime_env.pop("working_dir"))
    if subfolder not in ("", "."):
        runtime_env[_SETUP_HOOK] = _start_in(subfolder, runtime_env.get(_SETUP_HOOK))
    return runtime_env


def _start_in(subfolder: str, own_hook: Callable[[], object] | str | None) -> Callable[[], None]:
    def set_up() -> None:
        enter_subfolder(subfolder)
        if isinstance(own_hook, str):
            pkgutil.resolve_name(own_hook)()
        elif own_hook:
            own_hook()

    return set_up


def _submit_job(submit: Callable[..., str], client: Any, /, **options: Any) -> str:
    runtime_env = dict(options.get("runtime_env") or {})
    folder = runtime_env.pop("working_dir", None)
    if folder and client.get_address() == os.environ.get(JOBS_VARIABLE):
        if find_subfolder(folder) == ".":
            options["runtime_env"] = runtime_env
        else:
            warn(
                f"Ray runs this job in a temporary copy of {folder}, so files that it writes to"
                " relative paths are lost. Remove `working_dir`: the job then starts in the task's"
                " folder, so begin its command with `cd FOLDER &&`"
            )
    return submit(client, **options)


def _warn_of_copies(folder: str) -> None:
    warn(
        f"Ray's executors work in temporary copies of {folder}, so files that they write to"
        " relative paths are lost. They already have the task's folder: remove `working_dir`"
        " from `runtime_env`, and list other code in `py_modules`"
    )
