"""Decides which attempts may share a process: those with the same key.

A module can keep whatever it saw at its import, so the key covers all of that except the variables
that name the attempt.
"""

from __future__ import annotations

import hashlib
import os

import msgspec

from grampus.domain.flow.elements import ITEM_INPUT
from grampus.domain.workflow import Python
from grampus.protocol import Invocation
from grampus.tasks.launch import Process, plan
from grampus.worker.process.warden_messages import SharedProcess

#: The variables that differ between the attempts of a process. Any other one makes a new key.
ATTEMPT_VARIABLES = dict.fromkeys(
    f"GRAMPUS_{name}"
    for name in (
        *("RUN", "TASK", "ATTEMPT", "FENCING_TOKEN", "API", "API_CREDENTIAL", "METRICS"),
        *("TICK", "TICK_DATE", "TICK_START", "TICK_END", "TICK_TZ", "MLFLOW", "LAYER", "TMP"),
    )
)
_encode = msgspec.msgpack.Encoder().encode


def shared_process(
    invocation: Invocation, process: Process, folder: str, cleanings: int = 0
) -> SharedProcess:
    """Returns the description of the process that an attempt with `reuse` needs. `folder` is its
    working directory. `cleanings` counts how often its environment has lost added files, which an
    earlier process may need."""
    made = plan(invocation.spec)
    task = made.task
    assert isinstance(task.action, Python)
    parts = [
        invocation.workflow,
        invocation.version,
        invocation.bundle,
        task.action.call.partition(":")[0],
        sorted(invocation.secrets.items()),
        made.secret_files,
        # The next process of the worker removes the folders of this one.
        os.path.dirname(folder),
        [each.removeprefix(folder) for each in process.argv],
        cleanings,
        task.cwd,
        made.templated_env,
        "GRAMPUS_API" in process.env,
        process.env | ATTEMPT_VARIABLES,
    ]
    if made.needs_scope:
        # Only the process renders `env` and `cwd`. They cannot use `item`.
        inputs = {name: value for name, value in invocation.inputs.items() if name != ITEM_INPUT}
        parts += [invocation.run, invocation.params, invocation.states, inputs]
    key = hashlib.blake2b(_encode(parts), digest_size=20).digest()
    return SharedProcess(key, folder, invocation.bundle is not None)
