"""Creates the workflow that applies a model to files, for `grampus model score`."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Literal

import msgspec

from grampus.domain.graph import canonical
from grampus.domain.model import Manifest, ModelFormat
from grampus.domain.templates.template import escape
from grampus.domain.validation.workflow import check_workflow
from grampus.domain.workflow import DEFAULT_GROUP, Resources, Score, Task, Workflow
from grampus.errors import InvalidInput, Refused
from grampus.sdk.answers import ModelVersion, Worker
from grampus.sdk.loading.load import Loaded
from grampus.tasks.failure import TaskFailure
from grampus.tasks.scoring.files import find_files, is_table
from grampus.tasks.scoring.pieces import PIECE_BYTES, pieces_of_files

#: Maximum number of tasks that share the work. Each opens the model, so more tasks than slots would
#: be slower.
MAX_PARTS = 100
_NO_NAME = re.compile(r"[^A-Za-z0-9_]+")


def score_workflow(
    model: str,
    source: Sequence[str],
    target: str,
    *,
    columns: Iterable[str] = (),
    keep: Iterable[str] | None = None,
    batch: int | None = None,
    parts: int = 1,
    group: str | None = None,
    params: Mapping[str, str] | None = None,
    rename: Mapping[str, str] | None = None,
    on_error: Literal["fail", "mark"] = "fail",
    version_column: str = "",
    resources: Resources | None = None,
) -> Loaded:
    """Returns a workflow whose tasks share the work. Relative paths start from the working
    directory. Raises InvalidInput."""
    name = _NO_NAME.sub("_", f"score_{model.partition('@')[0]}")[:64]
    others = {} if batch is None else {"batch": batch}
    tasks = tuple(
        Task(
            f"part_{part + 1}",
            Score(
                model,
                tuple(map(_full, source)),
                _full(target),
                part=part,
                parts=parts,
                columns=tuple(columns),
                keep=None if keep is None else tuple(keep),
                params={name: escape(text) for name, text in (params or {}).items()},
                rename=dict(rename or {}),
                on_error=on_error,
                version_column=version_column,
                **others,
            ),
            group=group or DEFAULT_GROUP,
            resources=resources or Resources(),
        )
        for part in range(parts)
    )
    # With "continue", a faulty file does not prevent the others from being scored.
    workflow = Workflow(
        name, tasks, on_failure="continue", description=f"Applies the model {model} to files"
    )
    if problems := check_workflow(canonical(workflow)):
        raise InvalidInput(problems[:1])
    return Loaded(canonical(workflow), None, Path(target))


def count_parts(
    workers: Iterable[Worker],
    group: str | None,
    source: Sequence[str],
    target: str,
    version: ModelVersion,
    resources: Resources,
) -> tuple[int, str]:
    """Returns how many tasks should share the work: as many as the group can run at once, but no
    more than there are pieces. The text says why the files cannot be seen from here, or is "".
    Raises Refused."""
    group = group or DEFAULT_GROUP
    known = list(workers)
    live = [each for each in known if each.state == "LIVE" and each.group == group]
    slots = [_room(each, resources) for each in live]
    if not slots and known:
        raise Refused(f"no worker has the group {group}: see grampus worker list")
    parts = max(1, min(sum(slots), MAX_PARTS))
    try:
        files = find_files(source, target, takes_files=lambda: _may_take_files(version))
    except TaskFailure as error:
        return parts, str(error)  # Workers may see other disks.
    if not is_table(files[0].path):
        return min(parts, len(pieces_of_files(files))), ""
    return min(parts, sum(1 + file.size // PIECE_BYTES for file in files)), ""


def _room(worker: Worker, needs: Resources) -> int:
    """Returns how many tasks that need these resources an idle worker can run at once."""
    offer = worker.resources
    if offer is None:
        return worker.slots
    amounts = (
        (len(offer.gpus) * 1000, needs.gpu),
        (int(offer.processors * 1000), needs.cpu),
        (offer.memory, needs.memory),
    )
    return min([worker.slots, *(offered // needed for offered, needed in amounts if needed)])


def _may_take_files(version: ModelVersion) -> bool:
    """Returns False if the manifest rules that out. Only the open model knows for sure."""
    manifest = msgspec.convert(version.manifest, Manifest)
    if manifest.format in (ModelFormat.ONNX, ModelFormat.SKLEARN):
        return False
    signature = manifest.signature
    return signature is None or any(each.datatype in ("BYTES", "") for each in signature.inputs)


def _full(path: str) -> str:
    return os.path.join(os.getcwd(), os.path.expanduser(path))
