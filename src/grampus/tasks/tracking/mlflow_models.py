"""The models that MLflow's client logs in an attempt, and their folders.

If a run logs several models under one name, the newest complete one has the folder of that name,
where `runs:/ID/NAME` finds it. Since folders change their names, the client gets a link to each.
"""

from __future__ import annotations

import os
import time
from dataclasses import dataclass, field
from pathlib import Path

from grampus.tasks.tracking.mlflow_runs import Fields, as_pairs, not_found, unused_name

_READY = "LOGGED_MODEL_READY"
#: Beyond this number, the oldest model is forgotten. Its files stay.
_MAX_MODELS = 10_000


@dataclass
class LoggedModel:
    info: Fields
    folder: Path
    link: Path
    params: dict[str, str] = field(default_factory=dict)
    tags: dict[str, str] = field(default_factory=dict)
    #: By key, step and data set.
    metrics: dict[tuple[object, ...], Fields] = field(default_factory=dict)

    def answer(self) -> Fields:
        data = {"params": as_pairs(self.params), "metrics": list(self.metrics.values())}
        return {"model": {"info": self.info | {"tags": as_pairs(self.tags)}, "data": data}}

    def move(self, folder: Path) -> None:
        self.folder = self.folder.rename(folder)
        self.link.unlink()
        self.link.symlink_to(folder)


class LoggedModels:
    """Its methods raise MlflowError and OSError."""

    def __init__(self, links: Path) -> None:
        """`links` must be above the artifacts: the client follows no link out of its folder."""
        self._links = links
        self.by_id: dict[str, LoggedModel] = {}

    def get(self, id: str) -> LoggedModel:
        if id not in self.by_id:
            raise not_found(f"Model {id}")
        return self.by_id[id]

    def create(self, fields: Fields, parent: Path) -> LoggedModel:
        """`parent` is the folder with the artifacts of its run."""
        id = fields.get("model_id") or f"m-{os.urandom(16).hex()}"
        name = str(fields.get("name") or "model")
        taken = {model.folder for model in self.by_id.values()}
        folder = parent / unused_name(
            name, lambda new: parent / new in taken or (parent / new / "MLmodel").exists()
        )
        folder.mkdir(parents=True, exist_ok=True)
        link, now = self._links / id, time.time_ns() // 1_000_000
        link.symlink_to(folder)
        info = {
            "model_id": id,
            "name": name,
            "experiment_id": fields.get("experiment_id", "0"),
            "source_run_id": fields.get("source_run_id", ""),
            "model_type": fields.get("model_type", ""),
            "status": "LOGGED_MODEL_PENDING",
            "artifact_uri": link.as_uri(),
            "creation_timestamp_ms": now,
            "last_updated_timestamp_ms": now,
        }
        if len(self.by_id) >= _MAX_MODELS:
            del self.by_id[next(iter(self.by_id))]
        model = self.by_id[id] = LoggedModel(info, folder, link)
        return model

    def finalize(self, fields: Fields) -> Fields:
        model = self.get(fields["model_id"])
        model.info["status"] = fields.get("status", _READY)
        own = model.folder
        plain = own.with_name(unused_name(model.info["name"], lambda _: False))
        older = next((each for each in self.by_id.values() if each.folder == plain), model)
        if model.info["status"] == _READY and older is not model:
            older.move(self._links / "aside")
            model.move(plain)
            older.move(own)
        return model.answer()
