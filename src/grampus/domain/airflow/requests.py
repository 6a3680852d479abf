"""What the attempts of Airflow tasks and the servers tell each other."""

from __future__ import annotations

from typing import Annotated, Any, Literal

from msgspec import Meta, Struct

from grampus.domain.airflow.assets import AssetEvent
from grampus.domain.airflow.facts import Timetable
from grampus.domain.airflow.waiting import MAX_STATE, Held, Phase

PATH = "/api/v1/airflow"
Ending = Literal["success", "skipped", "failed", "failed_for_good", "later"]
MAX_INPUTS = 500
ItemKind = Literal["variable", "connection"]
_Count = Annotated[int, Meta(ge=0, lt=2**53)]
_Name = Annotated[str, Meta(max_length=128)]
_Time = Annotated[int, Meta(gt=-(2**53), lt=2**53)]


class Position(Struct, frozen=True):
    """Where an attempt stands in its task and run. It arrives as JSON in `Invocation.seen`."""

    map_index: int = -1
    map_length: int = 0
    try_number: int = 1
    #: How often this try has ended with "later", and what it saved the last time.
    looks: int = 0
    saved: str = ""
    run_started: int = 0
    #: The run belongs to a tick of a schedule.
    is_planned: bool = False
    #: The tries before the task was rerun, which `try_number` doesn't count.
    earlier_tries: int = 0
    #: How often the run has been retried or rerun.
    clear_number: int = 0
    #: Why the previous try died before it could call `on_retry_callback`, or "".
    killed: str = ""
    #: When a task of another DAG triggered the run, or None.
    triggered: int | None = None
    run_number: int = 0
    #: What an earlier try has saved.
    saved_before: str = ""
    #: Whether it may send `HandOver`, and what the attempt before it has sent.
    can_hand_over: bool = False
    phase: Phase = ""
    due: int = 0
    #: So many tasks wait on its worker that it should only take a turn.
    is_crowded: bool = False
    #: The cluster stores the events of assets.
    has_assets: bool = False


class Input(Struct, frozen=True, order=True):
    """Another run, or one of its tasks, whose state or XComs an attempt has read."""

    workflow: _Name
    tick: _Time
    #: "" for the whole run.
    task: _Name


class Declare(Struct, frozen=True, tag=True):
    """Says how the attempt is about to end. It takes effect when the worker reports that end."""

    state: Ending
    reason: Annotated[str, Meta(max_length=1000)] = ""
    skips: tuple[str, ...] = ()
    lengths: dict[str, _Count] = {}
    due: _Count = 0
    saved: Annotated[str, Meta(max_length=65536)] = ""
    inputs: Annotated[tuple[Input, ...], Meta(max_length=MAX_INPUTS)] = ()


class HandOver(Struct, frozen=True, tag=True):
    """Says how the try continues once this attempt has ended, in whichever way."""

    phase: Phase
    reason: Annotated[str, Meta(max_length=1000)] = ""
    due: _Count = 0
    holds: tuple[Held, ...] = ()
    #: The servers store it encrypted.
    state: Annotated[str, Meta(max_length=MAX_STATE)] = ""
    #: The trigger only waits for a time, so it has nothing to clean up.
    is_timer: bool = False


class ReadHandOver(Struct, frozen=True, tag=True):
    """The answer is the last `HandOver` of the try."""


class ReadXComs(Struct, frozen=True, tag=True):
    run: str
    task: str
    index: int | None = None


class ReadStates(Struct, frozen=True, tag=True):
    run: str
    tasks: tuple[str, ...] = ()
    #: Of mapped tasks, only this element.
    index: int | None = None


class FindDags(Struct, frozen=True, tag=True):
    #: None asks for all DAGs, without their tasks.
    workflow: str | None = None


class FindRuns(Struct, frozen=True, tag=True):
    workflow: str
    at: _Time | None = None
    before: _Time | None = None
    run_id: str | None = None
    limit: Annotated[int, Meta(ge=1, le=1000)] = 100
    #: Only runs that haven't ended.
    is_active: bool = False


class StartRun(Struct, frozen=True, tag=True):
    workflow: str
    params: dict[str, Any]
    key: str
    tick: _Time | None = None
    #: If the DAG has a run with this id or logical date, it runs again.
    resets: bool = False


class ReadItem(Struct, frozen=True, tag=True):
    kind: ItemKind
    name: str


class ReadConsoleUrl(Struct, frozen=True, tag=True):
    """The answer is the setting `url`, or None."""


class SetVariable(Struct, frozen=True, tag=True):
    name: str
    #: None deletes the variable.
    value: str | None


class OfferEvents(Struct, frozen=True, tag=True):
    """The events are published when the worker reports the attempt's success."""

    events: tuple[AssetEvent, ...]


class FindAssets(Struct, frozen=True, tag=True):
    prefix: str


class ReadConsumed(Struct, frozen=True, tag=True):
    """Asks for the events that have started a run."""

    workflow: str
    run_id: str


class ReadAssetEvents(Struct, frozen=True, tag=True):
    prefix: str
    #: None asks for the events of all assets.
    uri: str | None
    after: _Time | None = None
    before: _Time | None = None
    limit: _Count | None = None
    is_ascending: bool = True


Request = (
    Declare
    | OfferEvents
    | FindAssets
    | ReadConsumed
    | ReadAssetEvents
    | HandOver
    | ReadHandOver
    | ReadXComs
    | ReadStates
    | FindDags
    | FindRuns
    | StartRun
    | ReadItem
    | ReadConsoleUrl
    | SetVariable
)


class Item(Struct, frozen=True):
    value: str
    #: The texts to mask.
    secrets: tuple[str, ...]


class TaskStatus(Struct, frozen=True):
    name: str
    task_id: str
    index: int
    #: As Airflow names it.
    state: str
    reason: str
    #: It failed without Airflow noticing, so none of its callbacks has run.
    unreported: bool
    #: The number of its last try, and when that started and ended.
    tries: int = 0
    started: int | None = None
    ended: int | None = None
    #: The length of its result, if other tasks expand that.
    length: int | None = None
    #: The ids of its task groups.
    groups: tuple[str, ...] = ()
    #: It was skipped because the run took longer than `dagrun_timeout`.
    timed_out: bool = False


class DagTask(Struct, frozen=True):
    id: str
    upstream: tuple[str, ...]
    #: The ids of its task groups, the outermost first.
    groups: tuple[str, ...]


class DagStatus(Struct, frozen=True):
    id: str
    workflow: str
    is_paused: bool
    description: str
    owners: tuple[str, ...]
    tasks: tuple[DagTask, ...]
    #: Its schedule: a cron line, or an interval in ms.
    schedule: str | int | None = None
    #: None if it isn't valid.
    timetable: Timetable | None = None


class RunStatus(Struct, frozen=True):
    id: str
    state: str
    tick: int
    tick_start: int | None
    params: dict[str, Any]
    is_planned: bool
    started: int | None
    ended: int | None
    number: int = 0


class Started(Struct, frozen=True, omit_defaults=True):
    #: "" if there is no such workflow.
    run: str
    is_new: bool
    #: `run` is another run, which has the run id or the logical date.
    is_refused: bool = False
