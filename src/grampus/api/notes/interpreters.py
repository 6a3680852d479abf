"""Starts interpreters, the processes that run the cells of notes, and waits for them.

The id of a kernel is the idempotency key of its run. So every client that knows the id may request
the start, even when another one has begun to, and there is only one interpreter.

Each interpreter is a trial with a definition of its own. The workflow of its group is published as
well, because that keeps its runs out of the lists of runs."""

from __future__ import annotations

from collections import Counter

import msgspec

from grampus.api.backend import Backend
from grampus.api.dependencies import AppState
from grampus.api.notes.kernels import idlest_workers, list_kernels
from grampus.api.notes.working_copies import linked_folder, list_copies
from grampus.api.problems import unwrap_answer
from grampus.api.run_notifier import MAX_STREAMS
from grampus.domain.access.caller import NODE_USER
from grampus.domain.access.reservations import refuse_scopes
from grampus.domain.required_version import required_apply_version
from grampus.domain.scalars.size import format_size, parse_size
from grampus.domain.spark import DEFAULT_SPARK, SERVICE_KERNEL
from grampus.domain.training.engines import LEAST_MEMORY
from grampus.domain.workbench import (
    IDLE_LIMIT_S,
    InterpreterSetup,
    InterpreterState,
    definitions_number,
    interpreter_workflow,
    own_workflow,
)
from grampus.domain.workflow import DEFAULT_GROUP
from grampus.errors import InvalidInput, Problem, Refused
from grampus.ids import content_hash, run_id_of_key
from grampus.ledger.reservations.queries import list_reservations
from grampus.ledger.runs.commands import ApplyWorkflow2, SubmitTrial, pack_definition
from grampus.ledger.runs.events import EndpointChanged, RunDeleted, RunFinished
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.services.queries.interpreters import (
    InterpreterView,
    list_interpreters,
    read_interpreter,
)
from grampus.ledger.services.queries.services import list_endpoints
from grampus.sdk.tracing.resource_fields import gpus

#: Maximum number of interpreters in a cluster.
MAX_INTERPRETERS = 500
#: The same for one user, including terminals.
MAX_PER_PERSON = 10
#: The least memory limit, in bytes. Jupyter and an empty kernel take most of it.
MIN_MEMORY = 256_000_000
_MAX_MEMORY, _MIN_SHARE = 1 << 46, 0.05
#: States in which an interpreter can change to READY.
_COMES = (InterpreterState.WAITING, InterpreterState.STARTING)


def read_resources(memory: str, gpu: float) -> dict[str, int]:
    """Returns these fields as `InterpreterSetup` has them. Raises InvalidInput."""
    try:
        size = parse_size(memory) if memory else 0
    except ValueError:
        size = -1
    if memory and not MIN_MEMORY <= size <= _MAX_MEMORY:
        text = "a kernel needs a size of at least 256M, such as 16G"
        raise InvalidInput([Problem(text, field="setup.memory", found=repr(memory))])
    if gpu and (gpu < _MIN_SHARE or (gpu > 1 and gpu % 1)):
        text = "has to be a whole number, or a share from 0.05 to 1"
        raise InvalidInput([Problem(text, field="setup.gpu", found=f"{gpu:g}")])
    return {"memory": size, "gpu": gpus(gpu)}


def check_engine(setup: InterpreterSetup) -> None:
    """Raises InvalidInput."""
    if setup.jars and setup.engine != "spark":
        text = "only a Spark cluster loads JARs: choose the engine spark, or remove them"
        raise InvalidInput([Problem(text, field="setup.jars")])
    if setup.engine is None:
        if setup.nodes > 1 or setup.cpu:
            text = "`nodes` and `cpu` are the size of a cluster: choose spark, ray or dask"
            raise InvalidInput([Problem(text, field="setup.engine")])
    elif not setup.cpu or setup.memory < LEAST_MEMORY[setup.engine]:
        least = format_size(LEAST_MEMORY[setup.engine])
        text = f"needs the size of each node: set `cpu`, and a `memory` of {least} or more"
        raise InvalidInput([Problem(text, field="setup.engine")])


async def start_interpreter(
    backend: Backend,
    id: str,
    kernel: str,
    group: str,
    setup: InterpreterSetup,
    idle: int | None = None,
) -> str:
    """Starts the interpreter unless it was started before. Returns its run."""
    run = run_id_of_key(id)
    view = await backend.reads.query(read_interpreter, run)
    if view is not None:
        return run
    live = await backend.reads.query(list_interpreters)
    own = [
        v for v in live if v.setup.person == setup.person and v.state != InterpreterState.STOPPING
    ]
    if setup.in_team and len(own) >= MAX_PER_PERSON:
        raise Refused(
            f"you have {MAX_PER_PERSON} kernels and terminals, which is the limit. Shut one down"
            " in JupyterLab's list of running kernels, or with `grampus kernel stop ID`"
        )
    if len(live) >= MAX_INTERPRETERS:
        raise Refused(
            f"there are {MAX_INTERPRETERS} kernels: `grampus kernel list` shows them, and `grampus"
            " kernel stop ID` ends one"
        )
    link = await linked_folder(
        backend.keys, setup.note, setup.person if setup.in_team else NODE_USER
    )
    # Whoever chooses another group, as for its GPUs, gets an ordinary working copy there.
    if link is not None and group in (DEFAULT_GROUP, link.group):
        group = link.group
        setup = msgspec.structs.replace(setup, folder=link.folder, worker=link.worker)
    reserved = await backend.reads.query(list_reservations)
    if why := refuse_scopes(reserved, setup.scopes.values(), group):
        raise Refused(why)
    await _publish_workflow(backend, group)
    prefers, leans_to = await _preferred_workers(backend, setup, group, kernel)
    setup = msgspec.structs.replace(setup, worker=prefers)
    workflow = own_workflow(group, setup, kernel, leans_to)
    params = {
        "id": id, "kernel": kernel, "note": setup.note,
        "idle": IDLE_LIMIT_S if idle is None else idle,
        "setup": msgspec.json.encode(setup).decode(),
    }  # fmt: skip
    now = backend.clock.now()
    # Two requests for one id can differ in their other fields. Those of the first one apply.
    command = SubmitTrial(
        at=now, run=run, workflow=workflow.name, needs=required_apply_version(workflow),
        packed=pack_definition(workflow.content()), params=msgspec.json.encode(params),
        request=content_hash(id.encode()), priority=0, tick=now,
    )  # fmt: skip
    unwrap_answer(await backend.propose(command))
    return run


async def _preferred_workers(
    backend: Backend, setup: InterpreterSetup, group: str, kernel: str
) -> tuple[str, str]:
    """Returns the worker that wins at any load, and the one that wins a near tie. The first was
    asked for, or has files of the person that exist nowhere else. The second has their packages."""
    if setup.worker:
        return setup.worker, ""
    kernels = {k.name: k.workers for k in await list_kernels(backend.keys) if k.group == group}
    present = {worker for workers in kernels.values() for worker in workers}
    suited = set(kernels.get(kernel, present))
    if kernel == SERVICE_KERNEL:
        # Only on its own worker can Spark see the notebook's folder.
        endpoints = await backend.reads.query(list_endpoints)
        suited = suited & {x.worker for x in endpoints if x.workflow == DEFAULT_SPARK} or suited
    copies = await list_copies(backend.keys, setup.person)
    usable = (each for each in copies if each.worker in suited)
    best = max(usable, key=lambda each: (each.has_own_files, each.at), default=None)
    if suited != present:  # The scheduler doesn't know which workers have a kernel.
        idlest = await idlest_workers(backend.keys, group, sorted(suited))
        if best and (best.has_own_files or best.worker in idlest):
            return best.worker, ""
        # Averages lag, so kernels that start together would all get the same worker.
        live = await backend.reads.query(list_interpreters)
        counts = Counter(each.worker or each.setup.worker for each in live)
        return min(idlest, key=lambda worker: counts[worker]), ""
    if best is None:
        return "", ""
    return (best.worker, "") if best.has_own_files else ("", best.worker)


async def _publish_workflow(backend: Backend, group: str) -> None:
    """Publishes the workflow for interpreters in this group, unless that was done by this release
    or a newer one."""
    workflow = interpreter_workflow(group)
    found = await backend.reads.query(RunQueries.workflow, workflow.name)
    if found and definitions_number(found.definition) >= definitions_number(workflow):
        return
    command = ApplyWorkflow2(
        backend.clock.now(),
        workflow.name,
        required_apply_version(workflow),
        pack_definition(workflow.content()),
    )
    unwrap_answer(await backend.propose(command))


async def wait_until_ready(shared: AppState, run: str, seconds: float) -> InterpreterView | None:
    """Returns the interpreter when it answers or has ended, or after `seconds`."""
    query = shared.backend.reads.query
    if not seconds or shared.notifier.streams >= MAX_STREAMS:
        return await query(read_interpreter, run)
    with shared.notifier.watch(run, (EndpointChanged, RunFinished, RunDeleted)) as waiter:
        # Read after registering, so that a change in between ends the wait.
        view = await query(read_interpreter, run)
        if view is None or view.state not in _COMES or waiter.closed:
            return view
        await waiter.wait(seconds)
    return await query(read_interpreter, run)
