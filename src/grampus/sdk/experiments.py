"""Searches the cluster's experiments without MLflow's client. See `Client().experiments`."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

import msgspec
from msgspec import Struct

from grampus.domain.tracking.mlflow_address import MLFLOW_PATH, STATUS_ROUTE
from grampus.http_client.transport import Transport

#: Seconds that a server may need to start MLflow.
_START_S = 90
_PAGE = 500


class ExperimentRun(Struct, frozen=True):
    """A run of MLflow, or a task that has logged metrics."""

    id: str
    name: str
    status: str
    #: In ms since 1970.
    started: int
    params: dict[str, str]
    #: The value of each metric at its highest step.
    metrics: dict[str, float]
    tags: dict[str, str]


class Experiments:
    """Searches experiments. The servers need the `mlflow` extra.

    best = next(client.experiments.runs("churn", sort=["metrics.auc DESC"]))
    """

    def __init__(self, transport: Transport) -> None:
        self._transport = transport

    def names(self) -> list[str]:
        """Returns the names of the experiments that you can see."""
        return [
            each["name"]
            for each in self._search(
                "experiments", {"order_by": ["name"], "view_type": "ACTIVE_ONLY"}
            )
        ]

    def runs(
        self, experiment: str, *, filter: str = "", sort: Sequence[str] = ()
    ) -> Iterator[ExperimentRun]:
        """Yields the runs of an experiment, by default the newest first.

        `filter`: in MLflow's syntax, such as `metrics.auc > 0.9 and params.model = 'tree'`.
        `sort`: such as `["metrics.auc DESC"]`.
        """
        found = self._ask("GET", "experiments/get-by-name", query={"experiment_name": experiment})
        ids = [found["experiment"]["experiment_id"]]
        for run in self._search(
            "runs", {"experiment_ids": ids, "filter": filter, "order_by": sort}
        ):
            info = run["info"]
            params, metrics, tags = (
                {each["key"]: each["value"] for each in run.get("data", {}).get(kind, ())}
                for kind in ("params", "metrics", "tags")
            )
            numbers = {name: float(value) for name, value in metrics.items()}
            started = int(info.get("start_time", 0))
            yield ExperimentRun(
                info["run_id"], info["run_name"], info["status"], started, params, numbers, tags
            )

    def variables(self) -> dict[str, str]:
        """Returns the environment variables that connect MLflow's client, including your token."""
        self._transport.request("GET", MLFLOW_PATH + STATUS_ROUTE)
        address = self._transport.address
        found = {
            "MLFLOW_TRACKING_URI": address.url.rstrip("/") + MLFLOW_PATH,
            "MLFLOW_TRACKING_TOKEN": address.token or "",
            "MLFLOW_SUPPRESS_PRINTING_URL_TO_STDOUT": "true",
            "MLFLOW_DISABLE_TELEMETRY": "true",
        }
        if address.ca is not None:
            found["MLFLOW_TRACKING_SERVER_CERT_PATH"] = str(address.ca.absolute())
        return found

    def _search(self, kind: str, fields: dict[str, Any]) -> Iterator[Any]:
        body = fields | {"max_results": _PAGE}
        while True:
            page = self._ask("POST", f"{kind}/search", body=body)
            yield from page.get(kind, ())
            if not page.get("next_page_token"):
                return
            body["page_token"] = page["next_page_token"]

    def _ask(self, method: str, route: str, **options: Any) -> Any:
        path = f"{MLFLOW_PATH}/api/2.0/mlflow/{route}"
        response = self._transport.request(method, path, work=_START_S, **options)
        return msgspec.json.decode(response.content)
