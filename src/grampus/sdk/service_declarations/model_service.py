"""Declares a service that answers with a model: `model_service`."""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from grampus.sdk.declare import Duration
from grampus.sdk.tracing import declared
from grampus.sdk.tracing.field_reader import FieldReader
from grampus.sdk.tracing.known_options import checks_options
from grampus.sdk.tracing.requirements import read_requires
from grampus.sdk.tracing.trace import Traced, caller_location


class ModelService:
    """A service that answers with a model, see `model_service`."""

    def __init__(self, name: str, module: str, source: Path, options: Mapping[str, Any]) -> None:
        """`module` and `source` are those of the file that declares it."""
        self.name = name
        self.source = source
        self.__module__ = module
        self._place = caller_location()
        self._options = dict(options)

    def trace(self) -> Traced:
        """Returns the service as a workflow with one task, and its problems."""
        from grampus.sdk.flow import finish
        from grampus.sdk.tracing.service_fields import MODEL_SERVICE, make_service, read_model

        reader = FieldReader()
        reader.places[""] = self._place
        given = {key: value for key, value in self._options.items() if value is not None}
        done = reader.read_fields(given, "", MODEL_SERVICE)
        if "requires" in done:
            folder = self.source.parent
            done["requires"] = read_requires(
                reader, done["requires"], "requires", folder, has_bundle=False
            )
        action = read_model(reader, done)
        workflow, replicas = make_service(reader, self.name, action, None, done)
        is_consequence = reader.consequence_filter()
        workflow, found = finish(workflow, reader.places)
        problems = [*reader.problems, *(each for each in found if not is_consequence(each))]
        return Traced(workflow, {}, tuple(problems), (), reader.places, replicas)


@checks_options
def model_service(
    name: str,
    model: str,
    *,
    replicas: int | Mapping[str, Any] | None = None,
    batch: int | Mapping[str, int] | None = None,
    resources: Mapping[str, Any] | None = None,
    labels: Mapping[str, Any] | None = None,
    update: Mapping[str, Any] | None = None,
    repeat: bool | None = None,
    concurrency: int | None = None,
    drain: Duration | None = None,
    record: bool | Mapping[str, Any] | None = None,
    health: Mapping[str, Any] | None = None,
    requires: Sequence[str] | str | None = None,
    group: str | None = None,
    priority: int | None = None,
    env: Mapping[str, Any] | None = None,
    grace: Duration | None = None,
    description: str | None = None,
) -> ModelService:
    """Declares a service that serves a model from the registry.

        delay = model_service("delay", "delay@prod", replicas=2, resources={"memory": "1G"})

    Put it at the top level of a file, and start it with `grampus service apply FILE`.

    `model`: `delay@prod` follows the alias, and starts an update when it moves. `delay@3` pins a
        version, and `delay` pins the newest version at the time of `apply`.
    `batch`: the largest number of requests in a batch. No request waits for a batch to fill.
        Default: 64. To limit the rows too, pass a dict such as {"most": 64, "rows": 256}.
    `repeat`: pass False if the model has side effects, so that requests are never resent.
    `concurrency`: the most requests that a replica gets at once. Default: as many as the model can
        work on.
    `requires`: Python packages to install in addition to the model's own.

    For the other parameters, see `service`.
    """
    options = {key: value for key, value in locals().items() if key != "name"}
    caller = sys._getframe(2)  # Above the frame of `checks_options`.
    source = Path(caller.f_code.co_filename)
    return declared.record(
        ModelService(name, str(caller.f_globals.get("__name__", "")), source, options)
    )
