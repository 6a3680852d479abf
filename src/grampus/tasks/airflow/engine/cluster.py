"""The requests that the attempt of an Airflow task sends to the servers, with its credential."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from typing import Any, TypeVar

import msgspec

from grampus.domain.airflow import requests
from grampus.domain.airflow.assets import AssetEvent
from grampus.domain.airflow.requests import Input, Item, ItemKind, RunStatus, Started, TaskStatus
from grampus.errors import (
    GrampusError,
)
from grampus.http_client.attempt_client import AttemptClient, attempt_addresses
from grampus.tasks.airflow.engine.masked_output import MaskedOutput
from grampus.tasks.failure import TaskFailure
from grampus.tasks.masking.masks import Masks
from grampus.tasks.secret_values import held

T = TypeVar("T")
_BINARY = {"Content-Type": "application/octet-stream"}


class Cluster:
    """Tasks and workflows have their Grampus names. All methods raise TaskFailure."""

    def __init__(self, run: str, masked: MaskedOutput) -> None:
        self._run = run
        self._masked = masked
        self._secrets: set[str] = set()
        #: What the attempt has read of other DAGs.
        self.inputs: set[Input] = set()
        #: The variables that it has asked for, and the events that its success publishes.
        self.variables: set[str] = set()
        self.asset_events: list[AssetEvent] = []
        #: Gets each variable or connection that is read: its kind and name, and its value.
        self.on_read: Callable[[str, str], None] = lambda what, value: None

    def read(self, request: requests.Request, kind: type[T]) -> T:
        return msgspec.json.decode(self._ask(request), type=kind)

    def xcoms(
        self, task: str, run: str | None = None, index: int | None = None
    ) -> dict[int, dict[str, Any]]:
        """Returns the XComs of an ended task by map index, which is -1 if it isn't mapped."""
        answer = self._ask(requests.ReadXComs(run or self._run, task, index))
        found = msgspec.json.decode(answer, type=dict[int, Any])
        # A user may have set the result to any value.
        return {
            number: value if isinstance(value, dict) else {"return_value": value}
            for number, value in found.items()
            if value is not None
        }

    def dags(self, workflow: str | None = None) -> list[requests.DagStatus]:
        answer = self._ask(requests.FindDags(workflow))
        return msgspec.json.decode(answer, type=list[requests.DagStatus])

    def states(
        self, run: str | None = None, tasks: tuple[str, ...] = (), index: int | None = None
    ) -> list[TaskStatus]:
        answer = self._ask(requests.ReadStates(run or self._run, tasks, index))
        return msgspec.json.decode(answer, type=list[TaskStatus])

    def runs(
        self,
        workflow: str,
        at: int | None = None,
        before: int | None = None,
        run_id: str | None = None,
        limit: int = 100,
        is_active: bool = False,
    ) -> list[RunStatus]:
        """Returns runs, the latest tick first. `at` is either end of a run's interval."""
        answer = self._ask(requests.FindRuns(workflow, at, before, run_id, limit, is_active))
        return msgspec.json.decode(answer, type=list[RunStatus])

    def start(
        self,
        workflow: str,
        params: dict[str, Any],
        key: str,
        tick: int | None = None,
        resets: bool = False,
    ) -> Started:
        """Starts a run, unless the workflow has one with this `key`."""
        answer = self._ask(requests.StartRun(workflow, params, key, tick, resets))
        return msgspec.json.decode(answer, type=Started)

    def variable(self, key: str) -> str | None:
        self.variables.add(key)
        return self._read("variable", key)

    def set_variable(self, key: str, value: str) -> None:
        self._ask(requests.SetVariable(key, value))

    def delete_variable(self, key: str) -> None:
        self._ask(requests.SetVariable(key, None))

    def connection(self, conn_id: str) -> dict[str, Any] | None:
        found = self._read("connection", conn_id)
        return None if found is None else msgspec.json.decode(found, type=dict[str, Any])

    def console_url(self) -> str:
        """Returns the address of the console, without a slash at the end."""
        url = msgspec.json.decode(self._ask(requests.ReadConsoleUrl()))
        return str(url or attempt_addresses()[0].url).rstrip("/")

    def mask(self, text: str) -> None:
        """Masks a text in the log. It may still appear in XComs."""
        self._secrets.update(filter(str.strip, [text]))
        self._masked.add(text)

    def masked(self, text: str) -> str:
        """Returns a text without the secrets that the attempt has got so far, even where a
        short one is a part of a word."""
        text = Masks(held().values).mask_text(self._masked.mask(text))
        for secret in sorted(self._secrets, key=len, reverse=True):
            text = text.replace(secret, "***")
        return text

    def declare(self, ending: requests.Declare | requests.OfferEvents) -> None:
        self._ask(ending)

    def hand_over(self, request: requests.HandOver) -> None:
        self._ask(request)

    def read_hand_over(self) -> requests.HandOver:
        return msgspec.json.decode(self._ask(requests.ReadHandOver()), type=requests.HandOver)

    def memory(self) -> Any:
        """Returns the secrets and inputs that the try has read, as JSON for `recall`."""
        secrets = dict.fromkeys(self._secrets, "") | self._masked.sources
        return secrets, msgspec.to_builtins(self.inputs)

    def recall(self, memory: Any) -> None:
        secrets, inputs = memory
        self._secrets.update(secrets)
        for text, source in secrets.items():
            self._masked.add(text, source)
        self.inputs |= msgspec.convert(inputs, set[Input])

    def finish_output(self) -> None:
        self._masked.finish()

    def _read(self, kind: ItemKind, name: str) -> str | None:
        item: Item | None = msgspec.json.decode(
            self._ask(requests.ReadItem(kind, name)), type=Item | None
        )
        if item is None:
            return None
        self._secrets.update(filter(str.strip, item.secrets))
        for text in item.secrets:
            self._masked.add(text, f"{kind} {name}")
        self.on_read(f"{kind} {name}", item.value)
        return item.value

    def _ask(self, request: requests.Request) -> bytes:
        body = msgspec.json.encode(request)
        try:
            # Each request has its own connection, because operators fork and start threads.
            with closing(AttemptClient()) as client:
                return client.request("POST", requests.PATH, content=body, headers=_BINARY).content
        except GrampusError as error:
            raise TaskFailure(str(error)) from None
