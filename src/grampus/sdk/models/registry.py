"""Manages the models of a cluster: versions, aliases, files. See `Client().models`."""

from __future__ import annotations

import builtins
import math
import os
import shutil
import tempfile
import weakref
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import AbstractContextManager, nullcontext
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

import msgspec
from msgspec.structs import replace

from grampus.domain.model import (
    ModelFormat,
    ModelReference,
    manifest_hash,
    read_reference,
)
from grampus.domain.validation.model import check_alias, check_model_name
from grampus.errors import InvalidInput, Problem, Refused
from grampus.http_client.author import author
from grampus.http_client.problems import MissingFiles
from grampus.http_client.transport import Transport
from grampus.sdk.answers.lineage import Descendant, Lineage, ServedPeriod
from grampus.sdk.answers.models import AddedModel, ModelInfo, ModelUpdate, ModelVersion
from grampus.sdk.http.documents import API, Documents
from grampus.sdk.http.naming import segment
from grampus.sdk.models.download import read_parts, write_files
from grampus.sdk.models.transfer import IGNORE, OnProgress
from grampus.tasks.reports.stored_paths import mark_stored

if TYPE_CHECKING:
    from grampus.sdk.answers.models import ModelRollback
    from grampus.sdk.models.hub.download import Downloaded
    from grampus.sdk.models.loaded import LoadedModel
    from grampus.sdk.models.prediction import Predictor
    from grampus.sdk.models.prepared import PreparedModel
    from grampus.sdk.models.run_files import RunFiles
    from grampus.sdk.models.upload import Part
    from grampus.tasks.models.tensors import Array

MODELS = "/models"
AUTHOR_HEADER = "Grampus-Author"
#: Maximum number of uploads of one version. After each, another server may answer, which lacks
#: files again.
MAX_UPLOADS = 3
#: Default timeout in seconds for the answer of a model.
PREDICT_TIMEOUT_S = 60.0


class Models:
    """Manages the model registry, and calls model services.

        models = client.models
        added = models.add("delay", "model/", metrics={"auc": 0.91}, alias="candidate")
        models.alias("delay", "prod", added.version)

    A model has immutable versions, and aliases that each point to a version. Wherever a method
    takes a model, you can pass `delay@3`, `delay@prod`, or `delay` for the newest version. Methods
    raise NotFound if it doesn't exist.
    """

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._api = Documents(transport)
        #: Author of versions and changes of aliases, for the history. For a task, the server knows
        #: it.
        self.author = author()
        #: Clients of model services, by service and timeout in seconds.
        self._predictors: dict[tuple[str, float], Predictor] = {}

    def add(
        self,
        name: str,
        source: str | Path | Callable[..., Any],
        *,
        metrics: Mapping[str, float] | None = None,
        alias: str | None = None,
        if_version: int | None = None,
        requires: str | Path | Iterable[str] | None = None,
        include: Iterable[str] = (),
        example: str | Path | Mapping[str, Any] | Any = None,
        holdout: str | Path | None = None,
        target: str = "y",
        replaceable: Iterable[str] = (),
        columns: Iterable[str] = (),
        types: Mapping[str, str] | None = None,
        task: str | None = None,
        trust_remote_code: bool = False,
        base_model: str | Path | None = None,
        from_run: str | None = None,
        lenient: bool = False,
        on_progress: OnProgress = IGNORE,
    ) -> AddedModel:
        """Adds a model version, or returns the existing version with the same content.

            client.models.add("delay", "model.onnx", alias="candidate")

        `source`: a folder, `hf://OWNER/REPO`, an .onnx, .gguf, .pkl, .joblib or .skops file, or a
            function or class, which you can also give as `package.module:name`. Nothing is
            unpickled, and no code runs here.
        `metrics`: numbers by name, such as `{"auc": 0.91}`.
        `alias`: an alias to point at this version. Services that follow it start an update.
        `if_version`: raises ConditionFailed unless the alias points to this version. Pass 0 to
            require that the alias doesn't exist.
        `requires`: the model's packages, as a list or a requirements file. Default: from the MLflow
            folder or the pickle.
        `include`: other files that the model needs, as paths or patterns such as `weights/*.npy`.
        `example`: training rows that show the names and types of the columns, as a data frame or a
            Parquet or CSV file. You can also pass a dict of arrays, an image or audio file, or a
            file with a request.
        `holdout`: rows on which a worker then runs and scores it: a CSV or Parquet file, or an
            `npz` file with `x` and `y`.
        `target`: the column of a holdout table that has the answers.
        `replaceable`: the weights of an ONNX model that incremental updates may replace.
        `columns`: names for the columns of the model's input matrix, so that tables are matched by
            name. With an example table, the columns that the model takes.
        `types`: column types that the model doesn't record, such as `{"zip": "text"}`. Use text,
            number, boolean, datetime, category or file.
        `task`: what a Hugging Face model does, such as "text-classification" or "embeddings".
            Default: from its configuration.
        `trust_remote_code`: lets workers run the Python files of a Hugging Face model.
        `base_model`: for an adapter such as LoRA, the folder or `hf://` address of the model that
            it was trained on. The version contains both.
        `from_run`: takes `source` from the files that a task has kept, given as `RUN/TASK`, or
            `RUN/TASK.3` for an element. The version gets that task's modules, packages, lineage and
            last metrics, and `include` names its files too.
        `lenient`: guesses the order and types of unclear columns instead of refusing them, and
            answers in one format for all libraries.
        `on_progress`: called while files are downloaded, read and uploaded.

        If anything is wrong, it changes nothing and raises InvalidInput with the details.
        """
        from grampus.sdk.models.formats.adapter_base import check_base, read_name
        from grampus.sdk.models.prepare import LibraryOptions, prepare

        _check_names(name, alias)
        with (
            _kept(self._transport, from_run, source, include, on_progress) as kept,
            _fetched(source if kept is None else None, on_progress) as found,
            _fetched(base_model, on_progress) as base,
        ):
            source = source if kept is None else kept.path
            library = LibraryOptions(task, trust_remote_code=trust_remote_code)
            if found is not None:
                library = library._replace(hub_task=found.task, left_out=found.left_out)
            base_model = base_model if base is None else base.path
            prepared = prepare(
                source if found is None else found.path,
                requires=Path(requires) if isinstance(requires, str) else requires,
                include=include,
                example=Path(example) if isinstance(example, str) else example,
                holdout=None if holdout is None else Path(holdout),
                target=target,
                replaceable=replaceable,
                columns=columns,
                types=types,
                library=library,
                base_model=None if base_model is None else Path(base_model),
                made_by=None if kept is None else kept.code,
            )
            if base_model is not None:
                adapter = Path(str(source)) if found is None else found.path
                on_hub = base and read_name(
                    base.address.repository, base.address.revision, base.asked
                )
                notes = check_base(adapter, Path(base_model), on_hub)
                prepared = replace(prepared, notes=(*prepared.notes, *notes))
            if found is not None:
                prepared = prepared.with_source(str(found.address))
            added = self.add_prepared(
                name, replace(prepared, lenient=lenient), metrics=metrics, alias=alias,
                if_version=if_version, on_progress=on_progress, kept=kept,
            )  # fmt: skip
        # The version has what it needs of these, even if it stores that in another form.
        given = (requires, example, holdout)
        mark_stored(each for each in given if isinstance(each, str | Path))
        return added

    def add_prepared(
        self,
        name: str,
        prepared: PreparedModel,
        *,
        metrics: Mapping[str, float] | None = None,
        alias: str | None = None,
        if_version: int | None = None,
        base: int | None = None,
        on_progress: OnProgress = IGNORE,
        kept: RunFiles | None = None,
    ) -> AddedModel:
        """Adds a model that `prepare` has returned. `base`: the version from which it was made.
        `kept`: the files of a run that it consists of. The other parameters are those of `add`."""
        from grampus.sdk.models.upload import hash_files

        _check_names(name, alias)
        numbers = _numbers(metrics or {})
        manifest, parts = hash_files(prepared, on_progress)
        manifest = manifest.with_strict(not prepared.lenient)
        body: dict[str, Any] = {
            "manifest": manifest, "metrics": numbers, "alias": alias,
            "if_version": if_version, "base": base, "origin": _own_attempt(),
        }  # fmt: skip
        body |= {"lenient": True} if prepared.lenient else {}
        notes = prepared.notes
        if kept is not None:
            body |= {"origin": None, "from_run": kept.request}
            notes += kept.notes
        added = self._add(name, body, parts, on_progress)
        mark_stored(each.source for each in prepared.files if isinstance(each.source, Path))
        return msgspec.structs.replace(
            added, format=manifest.format.value, size=manifest.size, notes=notes,
            hash=added.hash or manifest_hash(manifest.content()),
        )  # fmt: skip

    def _add_metrics(self, version: ModelVersion, metrics: Mapping[str, float]) -> None:
        """Adding the same manifest again only gives its version these metrics."""
        body: dict[str, Any] = {"manifest": version.manifest, "metrics": metrics}
        body |= {"lenient": True} if version.lenient else {}
        path = f"{_model_path(version.model)}/versions"
        self._api.post(path, AddedModel, body, headers=self._by())

    def _add(
        self, name: str, body: dict[str, Any], parts: dict[str, Part], on_progress: OnProgress
    ) -> AddedModel:
        from grampus.sdk.models.upload import upload_parts

        path = f"{MODELS}/{segment(name)}/versions"
        for _ in range(MAX_UPLOADS):
            try:
                return self._api.post(path, AddedModel, body, headers=self._by())
            except MissingFiles as error:
                upload_parts(self._transport, parts, error.missing, on_progress)
        raise Refused("the servers lose the files that were uploaded: look at their disks")

    def list(self) -> Iterator[ModelInfo]:
        """Yields all models, sorted by name."""
        return self._api.pages(MODELS, ModelInfo)

    def info(self, name: str) -> ModelInfo:
        """Returns a model with its aliases and the services that use it."""
        return self._api.get(_model_path(name), ModelInfo, {"limit": 1})

    def versions(self, name: str) -> Iterator[ModelVersion]:
        """Yields the versions of a model, newest first."""
        path, cursor = _model_path(name), None
        while True:
            page = self._api.get(path, _Versions, {"limit": 100, "cursor": cursor})
            yield from page.versions
            cursor = page.next
            if cursor is None:
                return

    def show(self, model: str) -> ModelVersion:
        """Returns a version with its manifest."""
        wanted = _reference(model)
        which = wanted.alias or wanted.version or self.info(wanted.model).newest.version
        path = f"{_model_path(wanted.model)}/versions/{segment(str(which))}"
        return self._api.get(path, ModelVersion)

    def lineage(self, model: str) -> Lineage:
        """Returns the runs that a version comes from, its promotions, and where it was served."""
        version = self.show(model)
        path = f"{_model_path(version.model)}/versions/{version.version}/lineage"
        return self._api.get(path, Lineage)

    def served_by(self, service: str, *, at: datetime | None = None) -> builtins.list[ServedPeriod]:
        """Returns the versions that a service has served, the newest first, or those at a time."""
        query = {"at": None if at is None else at.astimezone().isoformat()}
        return self._api.items(f"/services/{segment(service)}/models", ServedPeriod, query)

    def from_run(self, run: str) -> builtins.list[Descendant]:
        """Returns the versions that come from the run with this ID, even if it was deleted."""
        return self._api.items("/lineage", Descendant, {"run": run})

    def resolve(self, model: str) -> ModelVersion:
        """Returns the version for a batch job. Unlike `show`, it raises Refused for an alias whose
        version a service has rejected or rolled back."""
        found = self.show(model)
        if found.rejected:
            raise Refused(found.rejected)
        return found

    def rollback(self, model: str, *, to: int | None = None) -> ModelRollback:
        """Moves an alias back. The services that follow it go back without steps.

            client.models.rollback("delay@prod")

        `model`: with its alias, which you can leave out if there is only one.
        `to`: the version. Default: the one that the services still serve, or else the last one
            that the alias named and that was neither rejected nor rolled back.
        """
        from grampus.sdk.answers.models import ModelRollback

        name, alias, version = _reference(model)
        if alias is None:
            aliases = [each.alias for each in self.info(name).aliases]
            if version is not None or len(aliases) != 1:
                allowed = ", ".join(f"{name}@{each}" for each in aliases) or f"{name}@ALIAS"
                text = "a rollback needs the alias to move"
                raise InvalidInput([Problem(text, found=repr(model), allowed=allowed)])
            (alias,) = aliases
        path = f"{_model_path(name)}/aliases/{segment(alias)}/rollback"
        return self._api.post(
            path, ModelRollback, {"version": to}, headers=self._by(), idempotent=False
        )

    def alias(
        self, name: str, alias: str, version: int | str, *, if_version: int | None = None
    ) -> int | None:
        """Points an alias at a version, and returns the version that it pointed to before.

            client.models.alias("delay", "prod", 3, if_version=2)

        Services that follow the alias start an update.

        `version`: a version number, or another alias.
        `if_version`: see `add`.
        """
        if isinstance(version, str):
            version = self.show(f"{name}@{version}").version
        response = self._transport.request(
            "PUT", f"{API}{_model_path(name)}/aliases/{segment(alias)}",
            body={"version": version, "if_version": if_version}, headers=self._by(),
        )  # fmt: skip
        return msgspec.json.decode(response.content, type=_Changed).before

    def delete(self, model: str) -> None:
        """Deletes a version (`delay@3`), an alias (`delay@prod`; its version stays), or a model
        with all versions (`delay`). Raises Refused while a service or a run uses it."""
        wanted = _reference(model)
        path = _model_path(wanted.model)
        if wanted.alias is not None:
            path += f"/aliases/{segment(wanted.alias)}"
        elif wanted.version is not None:
            path += f"/versions/{wanted.version}"
        self._transport.request("DELETE", API + path, headers=self._by(), idempotent=False)

    def download(
        self, model: str, folder: str | Path, on_progress: OnProgress = IGNORE
    ) -> ModelVersion:
        """Writes the files of a version into `folder`, which must be empty or not exist, and
        returns the version."""
        found = self.show(model)
        write_files(self._transport, found, Path(folder), on_progress)
        return found

    def load(self, model: str, *, check_packages: bool = True) -> LoadedModel:
        """Loads a model on this machine.

            delay = client.models.load("delay@prod")
            delay.predict({"X": rows})["label"]

        Unless the model is ONNX, this runs its author's code. Its packages must be installed here.
        A version with its own code runs in a child process, so its modules never mix with yours or
        with another version's. The files stay in a temporary folder while you use the model.

        - `check_packages`: with False, it also loads a version that pins another major version of
          pandas, or minor version of scikit-learn, and so may answer differently here.

        Raises Refused if the model can't be loaded, or if the alias points to a version that a
        service rejected or rolled back.
        """
        from grampus.tasks.failure import TaskFailure
        from grampus.tasks.installer.extras import needs_extra

        with needs_extra("models.load", "serving"):
            from grampus.sdk.models.loaded import LoadedModel, refuse_other_releases
            from grampus.tasks.models.isolation.isolated_model import open_isolated

        found = self.resolve(model)
        folder = Path(tempfile.mkdtemp(prefix=f"grampus-{found.model}-{found.version}-"))
        try:
            manifest = write_files(self._transport, found, folder / "files", IGNORE)
            (folder / "manifest.json").write_bytes(manifest.content())
            self._refuse_unstored(folder)
            if check_packages:
                refuse_other_releases(manifest)
            opened = LoadedModel(open_isolated(folder))
        except BaseException as error:
            shutil.rmtree(folder, ignore_errors=True)
            if isinstance(error, TaskFailure):
                raise Refused(f"{found} cannot be opened: {error}") from error
            raise
        weakref.finalize(opened, shutil.rmtree, folder, ignore_errors=True)
        return opened

    def _refuse_unstored(self, folder: Path) -> None:
        """`local()` calls this too, because it can't import this package."""
        from grampus.sdk.models.formats.named_modules import refuse_unstored_modules

        refuse_unstored_modules(folder)

    def update(
        self,
        model: str,
        x: Any = None,
        y: Any = None,
        *,
        data: Mapping[str, Any] | None = None,
        tolerance: float = 0.02,
        unchecked: bool = False,
        key: str = "",
        accept: bool = False,
    ) -> ModelUpdate:
        """Trains a model on new data, and moves the alias to the new version.

            client.models.update("delay@prod", rows, answers)

        The new version is scored on the model's holdout set, and compared with the best score since
        you last added or accepted a version. If it is worse, the alias doesn't move, and the result
        says why. If someone else moves the alias in the meantime, the update starts over from
        there. A version never learns from the same data twice.

        Like `load`, this runs the version's stored code here. The model, or the last step of its
        pipeline, must have `partial_fit`. It can also be a class with `update(data)` and
        `save(folder)`, or ONNX with `replaceable` weights.

        `model`: the model and the alias to move. You can omit the alias if there is only one.
        `x`, `y`: rows and labels, for `partial_fit`.
        `data`: a dict of arrays, for other models.
        `tolerance`: how far the score can drop below the best one.
        `unchecked`: allows an update without a holdout set.
        `key`: pass a new key to learn from identical data again.
        `accept`: accepts a lower score, and compares later updates with it.
        """
        from grampus.tasks.installer.extras import needs_extra

        with needs_extra("models.update", "serving"):
            from grampus.sdk.models.updating import as_data, update_model

        arrays = as_data(self, model, x, y, data)
        return update_model(
            self, model, arrays, tolerance=tolerance, unchecked=unchecked, key=key, accept=accept
        )

    def predict(
        self,
        service: str,
        inputs: Mapping[str, Any] | builtins.list[Any],
        *,
        version: int | None = None,
        timeout: float = PREDICT_TIMEOUT_S,
        params: Mapping[str, Any] | None = None,
    ) -> dict[str, Array]:
        """Calls a model service, and returns its outputs as a dict of NumPy arrays.

            client.models.predict("delay", {"X": rows})["label"]

        `service`: the service's name, as in `grampus service list`.
        `inputs`: a DataFrame, or a dict of NumPy arrays or lists. Numbers are converted to the
            types that the model expects, and None is a missing value. Pass a file as `bytes`. For a
            model with one input, a list of its rows is enough.
        `params`: values for the params in an MLflow model's signature.
        `version`: uses only replicas that serve this model version.
        `timeout`: how many seconds a server has to respond. If one is down, the next is tried.

        Raises InvalidInput with the inputs that the model expects, or Overloaded if no replica is
        available.
        """
        from grampus.sdk.models.prediction import Predictor

        predictor = self._predictors.get((service, timeout))
        if predictor is None:
            predictor = Predictor(self._transport, service, timeout)
            self._predictors[service, timeout] = predictor
        return predictor.predict(inputs, version, params)

    def store_file(self, path: Path, on_progress: OnProgress = IGNORE) -> builtins.list[str]:
        """Stores a file for a day, for a task, and returns the hashes of its parts. Raises
        InvalidInput."""
        from grampus.sdk.models.model_files import source_file
        from grampus.sdk.models.prepared import PreparedModel
        from grampus.sdk.models.upload import hash_files, upload_parts

        path = path.resolve()
        file = source_file(path, path.parent)
        manifest, parts = hash_files(
            PreparedModel(ModelFormat.ONNX, (file,), path.name), on_progress
        )
        upload_parts(self._transport, parts, frozenset(parts), on_progress)
        return [*manifest.files[0].parts]

    def read_parts(self, hashes: Iterable[str]) -> Iterator[bytes]:
        """Yields the parts of a file. Raises Refused if one has arrived damaged."""
        return map(bytes, read_parts(self._transport, hashes))

    def close(self) -> None:
        """Closes the connections of `predict`."""
        for predictor in self._predictors.values():
            predictor.close()

    def _by(self) -> Mapping[str, str]:
        return {AUTHOR_HEADER: quote(self.author)}


class _Versions(msgspec.Struct):
    versions: builtins.list[ModelVersion]
    next: str | None = None


class _Changed(msgspec.Struct):
    before: int | None = None


def _reference(text: str) -> ModelReference:
    found = read_reference(str(text))
    if found is None:
        allowed = "delay, delay@prod or delay@3"
        raise InvalidInput([Problem("names no model", found=repr(text), allowed=allowed)])
    return found


def _own_attempt() -> dict[str, str | int] | None:
    """Returns the attempt that this process belongs to. The server can't tell that if a task uses a
    token other than its own."""
    names = [os.environ.get(f"GRAMPUS_{name}", "") for name in ("RUN", "WORKFLOW", "TASK")]
    attempt = os.environ.get("GRAMPUS_ATTEMPT", "")
    # A local run and `run debug` have these variables too, but no credential.
    if not (all(names) and attempt.isdecimal() and "GRAMPUS_API_CREDENTIAL" in os.environ):
        return None
    return {"run": names[0], "workflow": names[1], "task": names[2], "attempt": int(attempt)}


def _model_path(name: str) -> str:
    return f"{MODELS}/{segment(name)}"


def _check_names(name: str, alias: str | None) -> None:
    problems = check_model_name(name, "name")
    if problems := problems + (check_alias(alias, "alias") if alias is not None else []):
        raise InvalidInput(problems)


def _fetched(source: object, on_progress: OnProgress) -> AbstractContextManager[Downloaded | None]:
    """Downloads a model that is on the hub."""
    from grampus.sdk.models.hub.address import SCHEME
    from grampus.sdk.models.hub.download import download_model

    if isinstance(source, str) and source.startswith(SCHEME):
        return download_model(source, on_progress)
    return nullcontext()


def _kept(
    transport: Transport,
    run: str | None,
    source: object,
    include: Iterable[str],
    on_progress: OnProgress,
) -> AbstractContextManager[RunFiles | None]:
    """Downloads a model that a task has kept."""
    from grampus.sdk.models.run_files import download_run_files

    if run is None:
        return nullcontext()
    if not isinstance(source, str | Path):
        raise InvalidInput([Problem("must be a path if you pass `from_run`", field="source")])
    return download_run_files(transport, run, Path(source).as_posix(), include, on_progress)


def _numbers(metrics: Mapping[str, Any]) -> dict[str, float]:
    """Returns the metrics as plain numbers. Those of numpy have `item`. Raises InvalidInput."""
    found: dict[str, float] = {}
    problems = []
    for name, value in metrics.items():
        try:
            found[str(name)] = float(value)
            if not math.isfinite(found[str(name)]):
                raise ValueError
        except (TypeError, ValueError):
            problem = Problem(
                "is not a finite number", None, None, f"metrics.{name}", repr(value)[:80]
            )
            problems.append(problem)
    if problems:
        raise InvalidInput(problems)
    return found
