"""Makes a version of a model from the version before it and new data.

Opening a model can run code of its author. So this module runs where the user's own code runs, in a
task or a script, and never in a server.
"""

from __future__ import annotations

import math
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol

import msgspec

from grampus.domain.model import Manifest, ModelFormat, column_names
from grampus.errors import ConditionFailed, Refused, UsageError
from grampus.sdk.answers.models import AddedModel, ModelAlias, ModelInfo, ModelUpdate, ModelVersion
from grampus.sdk.models.best_score import (
    BEST_PATH,
    MAX_LEARNED,
    BestScore,
    find_ancestors,
    find_objection,
    holdout_of,
    is_accepted,
)
from grampus.sdk.models.formats.named_modules import refuse_unstored_modules
from grampus.sdk.models.model_files import list_model_files
from grampus.sdk.models.prepared import PreparedModel
from grampus.sdk.models.update_target import find_target, require_holdout
from grampus.tasks.models.isolation.isolated_model import open_isolated
from grampus.tasks.models.judging import Score
from grampus.tasks.models.learning import learn, score_version
from grampus.tasks.models.new_data import hash_data

if TYPE_CHECKING:
    from grampus.tasks.models.tensors import Array

#: Default of the maximum decrease of the score.
TOLERANCE = 0.02
#: Maximum number of attempts of an update. It begins again if another user has moved the alias
#: meanwhile.
MAX_TRIES = 20


class Versions(Protocol):
    """The methods of `registry.Models` that an update needs."""

    def show(self, model: str) -> ModelVersion: ...
    def info(self, name: str) -> ModelInfo: ...
    def versions(self, name: str) -> Iterator[ModelVersion]: ...
    def _add_metrics(self, version: ModelVersion, metrics: Mapping[str, float]) -> None: ...
    def download(self, model: str, folder: Path) -> ModelVersion: ...
    def add_prepared(
        self,
        name: str,
        prepared: PreparedModel,
        *,
        metrics: Mapping[str, float],
        alias: str,
        if_version: int,
        base: int,
    ) -> AddedModel: ...


def update_model(
    models: Versions,
    model: str,
    data: Mapping[str, Array],
    *,
    tolerance: float = TOLERANCE,
    unchecked: bool = False,
    key: str = "",
    accept: bool = False,
) -> ModelUpdate:
    """Makes a version that has learned `data`, and moves the alias to it. See `Models.update`."""
    name, alias = find_target(
        model, lambda name: [each.alias for each in models.info(name).aliases]
    )
    digest = hash_data(data, key)
    for _ in range(MAX_TRIES):
        base = models.show(f"{name}@{alias}")
        manifest = msgspec.convert(base.manifest, Manifest)
        if digest in manifest.learned:
            return ModelUpdate(model=str(base), changed=False, reason="it has learned this data")
        if not unchecked:
            require_holdout(base, manifest)
        moved = next((each for each in models.info(name).aliases if each.alias == alias), None)
        if moved is None or moved.version != base.version:
            continue
        with tempfile.TemporaryDirectory(prefix="grampus-update-") as folder:
            update = _Update(models, base, moved, Path(folder))
            done = update.learn(data, int(digest[:8], 16), tolerance, accept)
            if not done.changed:
                return done
            prepared = PreparedModel(
                manifest.format, list_model_files(update.files), manifest.entry, manifest.signature,
                manifest.requires, manifest.example, manifest.holdout, manifest.replaceable,
                learned=(*manifest.learned, digest)[-MAX_LEARNED:], lenient=not manifest.strict,
            )  # fmt: skip
            try:
                added = models.add_prepared(
                    name, prepared, metrics=_metrics(done), alias=alias, if_version=base.version,
                    base=base.version,
                )  # fmt: skip
            except ConditionFailed:
                continue  # Another update was faster, so this one begins again from its version.
            return msgspec.structs.replace(done, model=str(added))
    raise Refused(f"{name}@{alias} was moved {MAX_TRIES} times while this update was made")


class _Update:
    """One try to update the version that an alias names, in a temporary folder."""

    def __init__(
        self, models: Versions, base: ModelVersion, alias: ModelAlias, folder: Path
    ) -> None:
        self._models = models
        self._base = base
        self._manifest = msgspec.convert(base.manifest, Manifest)
        self._alias = alias
        self._folder = folder
        #: The files of the new version.
        self.files = folder / "new"

    def learn(
        self, data: Mapping[str, Array], seed: int, tolerance: float, accept: bool
    ) -> ModelUpdate:
        """Writes the new files. The result says whether they should become a version."""
        base = _download(self._models, self._base, self._folder / "base")
        refuse_unstored_modules(base)
        before, after, reason = learn(base, self.files, data, seed)
        if before is None:
            return ModelUpdate(model=str(self._base), changed=not reason, reason=reason)
        if not self._manifest.learned:
            self._record_first(self._base, before)
        if after is not None and accept and math.isfinite(after.value):
            self._write_best(after)
        elif after is not None:
            best = max([before.value, *self._earlier_scores(before.metric)])
            reason = find_objection(before, after, best, tolerance)
            self._write_best(Score(after.metric, max(best, after.value)))
        return ModelUpdate(
            model=str(self._base),
            changed=not reason,
            reason=reason,
            metric=(after or before).metric,
            before=before.value,
            after=None if after is None else after.value,
        )

    def _write_best(self, score: Score) -> None:
        best = BestScore(*score, holdout_of(self._manifest), self._alias.changed.isoformat())
        (self.files / BEST_PATH).parent.mkdir(exist_ok=True)
        (self.files / BEST_PATH).write_bytes(msgspec.json.encode(best))

    def _earlier_scores(self, metric: str) -> list[float]:
        """Returns the scores besides that of the base version that the update has to match."""
        if not self._manifest.learned or is_accepted(self._base, self._alias):
            return []
        path = self._folder / "base/files" / BEST_PATH
        if not path.exists():
            return [*self._scores_of_ancestors(metric)]
        best = msgspec.json.decode(path.read_bytes(), type=BestScore)
        is_comparable = (best.metric, best.holdout) == (metric, holdout_of(self._manifest))
        return [best.value] if is_comparable and best.value is not None else []

    def _scores_of_ancestors(self, metric: str) -> Iterator[float]:
        """Up to 0.3.0, updates recorded only their own scores, and the first version had none."""
        models = self._models

        def manifest_of(version: ModelVersion) -> Manifest:
            return msgspec.convert(models.show(str(version)).manifest, Manifest)

        versions = models.versions(self._base.model)
        for version, manifest in find_ancestors(self._base, versions, manifest_of):
            scores = version.metrics
            if not manifest.learned:
                added = models.show(str(version))
                first = score_version(_download(models, added, self._folder / "first"))
                self._record_first(added, first)
                scores = {first.metric: first.value}
            if metric in scores:
                yield scores[metric]

    def _record_first(self, version: ModelVersion, score: Score) -> None:
        """Adding a model runs none of its code, so its first update records its score."""
        is_taken = version.metrics.get(score.metric, score.value) != score.value
        name = f"holdout_{score.metric}" if is_taken else score.metric
        if name not in version.metrics and math.isfinite(score.value):
            with suppress(Refused):  # For example, it has as many metrics as a version can have.
                self._models._add_metrics(version, {name: score.value})


def _download(models: Versions, version: ModelVersion, folder: Path) -> Path:
    """Writes the folder that `open_model` takes, for a version with its manifest."""
    models.download(str(version), folder / "files")
    (folder / "manifest.json").write_bytes(msgspec.convert(version.manifest, Manifest).content())
    return folder


def _metrics(done: ModelUpdate) -> dict[str, float]:
    return {done.metric: done.after} if done.after is not None and math.isfinite(done.after) else {}


def as_data(models: Versions, model: str, x: Any, y: Any, data: Any) -> dict[str, Array]:
    """Returns the arguments of `Models.update` as arrays. The columns of a table of pandas get the
    order in which the model takes them."""
    import numpy as np

    if (data is None) == (x is None):
        raise UsageError("an update has either labeled rows (x, y) or `data`")
    if data is not None:
        return {str(name): np.asarray(value) for name, value in data.items()}
    if hasattr(x, "columns") and (columns := columns_of(models, model)):
        x = x[list(columns)]
    return {"x": np.asarray(x)} | ({} if y is None else {"y": np.asarray(y)})


def columns_of(models: Versions, model: str) -> tuple[str, ...]:
    """Returns the columns that a model takes, in their order, or (). Opens an estimator without
    signature, because only that knows them."""
    base = models.show(model)
    manifest = msgspec.convert(base.manifest, Manifest)
    if manifest.signature is None and manifest.format is ModelFormat.SKLEARN:
        with tempfile.TemporaryDirectory(prefix="grampus-update-") as folder:
            return tuple(open_isolated(_download(models, base, Path(folder))).input_names(()))
    return column_names(manifest.signature)
