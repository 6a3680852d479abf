"""What an attempt knows about the runs that MLflow's client logs to."""

from __future__ import annotations

import hashlib
import os
import re
from array import array
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from itertools import chain
from typing import Any, NamedTuple

from grampus.domain.tracking.metric_lines import json_number

Fields = dict[str, Any]

#: A random part, a constant, the task, the experiment, and the prefix if there is one.
_ID = re.compile(r"[0-9a-f]{11}6a9b([0-9a-f]{10})([0-9a-f]{7})((?:[0-9a-f]{2})*)")
_EXPERIMENTS = 16**7
#: MLflow's client takes IDs of up to 256 characters.
_MAX_PREFIX_BYTES = 112


class MlflowError(Exception):
    """An error answer, with one of MLflow's error codes."""

    def __init__(self, status: int, code: str, message: str) -> None:
        self.status, self.code = status, code
        super().__init__(message)


def not_found(what: str) -> MlflowError:
    return MlflowError(
        404,
        "RESOURCE_DOES_NOT_EXIST",
        f"{what} not found in this task. To read or resume what other tasks have logged, install"
        " the `mlflow` extra on the servers. Or pass values as results, and models as files",
    )


class RunOrigin(NamedTuple):
    """What the ID of a run says about it, so that a later attempt can resume it."""

    task: str
    experiment: str
    prefix: str

    def new_id(self) -> str:
        number = int(self.experiment) % _EXPERIMENTS if self.experiment.isdecimal() else 0
        prefix = self.prefix.encode()[-_MAX_PREFIX_BYTES:].hex()
        return f"{os.urandom(6).hex()[:11]}6a9b{self.task}{number:07x}{prefix}"

    @classmethod
    def of(cls, id: str) -> RunOrigin | None:
        if (match := _ID.fullmatch(id)) is None:
            return None
        names = bytes.fromhex(match[3]).decode(errors="ignore").split("/")
        prefix = "".join(f"{_safe(name)}/" for name in names if name)
        return cls(match[1], str(int(match[2], 16)), prefix)


def own_task() -> str:
    """Returns what stands for this task of this run in IDs."""
    name = f"{os.environ.get('GRAMPUS_RUN')}/{os.environ.get('GRAMPUS_TASK')}"
    return hashlib.sha256(name.encode()).hexdigest()[:10]


def experiment_id(name: str) -> str:
    """Returns the same ID for a name in every attempt."""
    digest = hashlib.sha256(name.encode()).digest()
    return "0" if name == "Default" else str(int.from_bytes(digest) % _EXPERIMENTS)


class MetricPoint(NamedTuple):
    """MLflow takes the greatest point, in the order of these fields, for the latest one."""

    step: int
    at: int
    value: float

    def answer(self, key: str) -> Fields:
        value = json_number(self.value)
        return {"key": key, "value": value, "step": self.step, "timestamp": self.at}


class History:
    """The points of a metric, without thinning."""

    def __init__(self, first: MetricPoint) -> None:
        self.latest = first
        self.is_complete = True
        self._steps, self._times, self._values = array("q"), array("q"), array("d")
        #: The latest time among the points that the client has read.
        self._read_until = -1
        self._last_match = 0

    def __len__(self) -> int:
        return len(self._values)

    def add(self, point: MetricPoint, has_room: bool) -> None:
        self.latest = max(point, self.latest)
        if has_room:
            self._steps.append(point.step)
            self._times.append(point.at)
            self._values.append(point.value)
        else:
            self.is_complete = False

    def read(self, part: slice) -> list[MetricPoint]:
        self._read_until = max([self._read_until, *self._times[part]])
        return list(map(MetricPoint, self._steps[part], self._times[part], self._values[part]))

    def was_read(self, point: MetricPoint) -> bool:
        if point.at > self._read_until:
            return False
        # The client sends points again in their order, so the search begins at the last match.
        for index in chain(range(self._last_match, len(self)), range(self._last_match)):
            if self._times[index] == point.at and self._steps[index] == point.step:
                self._last_match = index
                return True
        return False


@dataclass
class Run:
    info: Fields
    #: "" for the first run; else the prefix of its parent, if any, its own name and a slash.
    prefix: str = ""
    params: dict[str, str] = field(default_factory=dict)
    tags: dict[str, str] = field(default_factory=dict)
    metrics: dict[str, History] = field(default_factory=dict)
    #: Data sets by name and digest, and models by ID.
    datasets: dict[str, Fields] = field(default_factory=dict)
    model_inputs: dict[str, Fields] = field(default_factory=dict)
    model_outputs: dict[str, Fields] = field(default_factory=dict)

    def answer(self) -> Fields:
        data = {
            "metrics": [history.latest.answer(key) for key, history in self.metrics.items()],
            "params": as_pairs(self.params),
            "tags": as_pairs(self.tags),
        }
        inputs = {
            "dataset_inputs": list(self.datasets.values()),
            "model_inputs": list(self.model_inputs.values()),
        }
        outputs = {"model_outputs": list(self.model_outputs.values())}
        return {
            "run": {"info": dict(self.info), "data": data, "inputs": inputs, "outputs": outputs}
        }


def read_pairs(items: Iterable[Fields]) -> dict[str, str]:
    return {str(item["key"]): str(item.get("value", "")) for item in items}


def as_pairs(values: dict[str, str]) -> list[Fields]:
    return [{"key": key, "value": text} for key, text in values.items()]


def unused_name(name: str, is_taken: Callable[[str], bool]) -> str:
    """Returns a name that is safe for a folder, with a number after it if it is taken."""
    base = _safe(name[:60])
    found, number = base, 1
    while is_taken(found):
        number += 1
        found = f"{base}-{number}"
    return found


def _safe(name: str) -> str:
    return re.sub(r"[^\w.=,+ -]", "_", name).lstrip(".") or "_"
