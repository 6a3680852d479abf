"""Routes for models: versions of files with which services and tasks compute.

Rule: no server opens a file of a model. A server knows only the content of the manifest. All files,
and the manifest, are blobs, which are stored before the command that refers to them.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Annotated, Any

import msgspec
from fastapi import Depends, Path, Query, Request, Response

from grampus.api.attempt_credentials import find_attempt
from grampus.api.backend import Backend
from grampus.api.datasets.records import read_whole
from grampus.api.dependencies import TheBackend, TheState, new_router, wait_until_current
from grampus.api.lineage_recording import note_version_read, trace_new_versions
from grampus.api.previous_release import keeps_manifest
from grampus.api.problems import (
    WRITES,
    HttpProblem,
    convert_msgspec_error,
    responses,
    unwrap_answer,
)
from grampus.api.requests import paging
from grampus.api.requests.author import TheAuthor
from grampus.api.requests.bodies import json_body
from grampus.api.requests.ledger_tag import NOT_MODIFIED, TheTag
from grampus.api.responses import respond
from grampus.api.rights.rights import TheRights
from grampus.api.rights.uploads import TheUploads, Uploads
from grampus.api.router import may_be_heavy
from grampus.api.routes.services.models_from_runs import (
    describe_kept_model,
    find_kept_model,
    join_metrics,
)
from grampus.api.schemas.base import PAGE, PAGE_LIMIT, time_text
from grampus.api.schemas.services.models import (
    ModelAliasAnswer,
    ModelAliasChanged,
    ModelAliasRequest,
    ModelAnswer,
    ModelDetailAnswer,
    ModelOriginAnswer,
    ModelPage,
    ModelServiceAnswer,
    ModelVersionAdded,
    ModelVersionAnswer,
    ModelVersionDetailAnswer,
    ModelVersionRequest,
)
from grampus.domain import model
from grampus.domain.access.caller import CallerKind
from grampus.domain.access.visible import Visible
from grampus.domain.column_types import COLUMNS_PATH, ColumnTypes
from grampus.domain.model import Manifest, ModelOrigin, ModelReference, manifest_hash
from grampus.domain.model_warning import find_warning
from grampus.domain.scalars.suggestions import did_you_mean
from grampus.domain.service import describe_rejection
from grampus.domain.validation.model import check_alias, check_manifest, check_model_name
from grampus.errors import ConditionFailed, InvalidInput, NotFound, Problem
from grampus.ledger.holdouts.queries import read_holdout_note
from grampus.ledger.models.commands import (
    AddModelVersion,
    AddVersionWithHoldout,
    DeleteModel,
    DeleteModelAlias,
    DeleteModelVersion,
    ModelCommand,
    SetModelAlias,
)
from grampus.ledger.models.queries import (
    AliasView,
    ModelVersionView,
    ModelView,
    explain_rejection,
    list_models,
    list_versions,
    read_model,
    read_version,
)
from grampus.ledger.services.queries.rollbacks import read_alias_targets, read_rejections
from grampus.ledger.services.queries.services import list_model_users
from grampus.ledger.services.queries.views import ModelUserView

router = new_router("/api/v1", wait_until_current, tags=["models"])

#: Maximum size of a request with a manifest in bytes. It can name thousands of files.
MANIFEST_LIMIT = 8 * 1024 * 1024
#: Maximum number of models among which a similar name is searched.
MAX_SUGGESTED = 1_000
#: Maximum number of blobs that are looked up at the same time.
LOOKUPS = 16
#: Fields of all parts of a manifest, for suggestions.
_FIELDS = sorted(
    {
        name
        for struct in (Manifest, model.ModelFile, model.Signature, model.Tensor)
        for name in struct.__struct_fields__
    }
)

_MAX_COLUMNS_BYTES = 1 << 20

Name = Annotated[
    str, Path(alias="model", description="Name of the model.", max_length=64, examples=["delay"])
]
Which = Annotated[
    str, Path(alias="version", description="Number or alias.", max_length=64, examples=["3"])
]
Alias = Annotated[str, Path(description="The alias.", max_length=64, examples=["prod"])]
Limit = Annotated[int, Query(ge=1, le=PAGE_LIMIT, description="Items on a page.")]


async def read_actor(state: TheState, request: Request, author: TheAuthor) -> ModelOrigin | str:
    """Returns who sends the request: the attempt whose credential it has, or the name of a
    person."""
    authorization = request.headers.get("authorization", "")
    attempt = await find_attempt(state.backend, state.endpoint_key, authorization)
    if attempt is None:
        return author
    return ModelOrigin(attempt.run, attempt.workflow, attempt.task, attempt.attempt)


TheActor = Annotated[ModelOrigin | str, Depends(read_actor)]


def actor_name(actor: ModelOrigin | str) -> str:
    return actor if isinstance(actor, str) else f"run {actor.run}"


def _version_fields(view: ModelVersionView, aliases: Iterable[AliasView]) -> dict[str, Any]:
    """Returns the fields of a ModelVersionAnswer. `aliases` are those of the model."""
    origin = view.origin
    return {
        "model": view.model, "version": view.version, "hash": view.manifest, "format": view.format,
        "files": view.files, "size": view.size, "base": view.base, "metrics": view.metrics,
        "origin": None if origin is None else ModelOriginAnswer(**msgspec.to_builtins(origin)),
        "author": view.author, "created": time_text(view.created),
        "aliases": [each.alias for each in aliases if each.version == view.version],
    }  # fmt: skip


def _model_fields(
    view: ModelView,
    users: Iterable[ModelUserView],
    rejections: Mapping[tuple[str, str], str],
    targets: Mapping[tuple[str, str], int | None],
) -> dict[str, Any]:
    """Returns the fields of a ModelAnswer. `users` are services that use any model. The
    mappings are by model and alias."""
    return {
        "name": view.name,
        "count": view.versions,
        "newest": ModelVersionAnswer(**_version_fields(view.newest, view.aliases)),
        "aliases": [
            ModelAliasAnswer.of(
                each,
                rolled_back=bool(each.rolled_back),
                rejected=rejections.get((view.name, each.alias), ""),
                rollback_to=targets.get((view.name, each.alias)),
            )
            for each in view.aliases
        ],
        "services": [
            ModelServiceAnswer.of(user, name=user.service)
            for user in users
            if user.model == view.name
        ],
    }


async def _find(backend: Backend, name: str, visible: Visible) -> ModelView:
    view = await backend.reads.query(read_model, name)
    if view is None:
        known = await backend.reads.query(list_models, MAX_SUGGESTED, "", visible)
        hint = did_you_mean(name, [each.name for each in known])
        raise NotFound(f"there is no model {name}{hint}")
    return view


async def visible_users(backend: Backend, visible: Visible) -> list[ModelUserView]:
    return [u for u in await backend.reads.query(list_model_users) if visible.has(u.service)]


async def _propose(backend: Backend, command: ModelCommand) -> object:
    """Proposes a command and returns its answer. Raises HttpProblem when an alias names another
    version than the client expects."""
    try:
        return unwrap_answer(await backend.propose(command))
    except ConditionFailed as error:
        raise HttpProblem("precondition-failed", str(error)) from error


@router.get(
    "/models",
    operation_id="listModels",
    summary="List models by name",
    response_model=ModelPage,
    responses={**NOT_MODIFIED, **responses()},
)
@may_be_heavy
async def list_all(
    backend: TheBackend,
    rights: TheRights,
    tag: TheTag,
    limit: Limit = PAGE,
    cursor: paging.Cursor = None,
) -> Response:
    views = await backend.reads.query(
        list_models, limit + 1, paging.read_name(cursor), rights.visible
    )
    more = paging.of_name(views[limit - 1].name) if len(views) > limit else None
    users = await visible_users(backend, rights.visible)
    rejections = await backend.reads.query(read_rejections, rights.visible)
    items = [ModelAnswer(**_model_fields(view, users, rejections, {})) for view in views[:limit]]
    return respond(ModelPage(items=items, next=more), headers=tag.headers)


@router.get(
    "/models/{model}",
    operation_id="getModel",
    summary="Show a model with its versions",
    response_model=ModelDetailAnswer,
    responses={**NOT_MODIFIED, **responses("not-found")},
)
@may_be_heavy
async def get_model(
    backend: TheBackend,
    rights: TheRights,
    name: Name,
    tag: TheTag,
    limit: Limit = PAGE,
    cursor: paging.Cursor = None,
) -> Response:
    before = paging.read_seq(cursor)
    view = await _find(backend, name, rights.visible)
    found = await backend.reads.query(list_versions, name, limit + 1, before)
    users = await visible_users(backend, rights.visible)
    rejections = await backend.reads.query(read_rejections, rights.visible)
    pairs = [(name, each.alias) for each in view.aliases]
    targets = await backend.reads.query(read_alias_targets, pairs)
    answer = ModelDetailAnswer(
        **_model_fields(view, users, rejections, targets),
        versions=[
            ModelVersionAnswer(**_version_fields(each, view.aliases)) for each in found[:limit]
        ],
        next=paging.of_seq(found[limit - 1].version) if len(found) > limit else None,
    )
    return respond(answer, headers=tag.headers)


@router.delete(
    "/models/{model}",
    operation_id="deleteModel",
    summary="Delete a model",
    description="Deletes all versions and aliases. Refused while a service or an unfinished run"
    " uses one of them.",
    responses=responses(*WRITES, "not-found", "conflict"),
)
async def delete_model(backend: TheBackend, name: Name, actor: TheActor) -> None:
    # A command deletes a limited number of versions.
    while await _propose(backend, DeleteModel(backend.clock.now(), name, actor_name(actor))):
        pass


def read_manifest(definition: dict[str, Any]) -> Manifest:
    """Parses and checks the manifest of a client. Raises InvalidInput with all errors."""
    try:
        manifest = msgspec.convert(definition, Manifest)
    except msgspec.ValidationError as error:
        problem = convert_msgspec_error(error, _FIELDS)
        field = ".".join(filter(None, ("manifest", problem.field)))
        raise InvalidInput([replace(problem, field=field)]) from error
    if problems := check_manifest(manifest):
        raise InvalidInput(problems)
    return manifest


async def _missing(backend: Backend, uploads: Uploads, hashes: Sequence[str]) -> list[str]:
    """Returns those of the blobs that the caller has to upload. The others count as new, so that
    they are not removed before the command refers to them."""
    missing = await uploads.foreign(hashes)
    foreign = set(missing)
    hashes = [hash for hash in hashes if hash not in foreign]
    for start in range(0, len(hashes), LOOKUPS):
        some = hashes[start : start + LOOKUPS]
        found = await asyncio.gather(*map(backend.blobs.has, some))
        missing += [hash for hash, is_there in zip(some, found, strict=True) if not is_there]
    return missing


async def _one(data: bytes) -> AsyncIterator[bytes]:
    yield data


@router.post(
    "/models/{model}/versions",
    operation_id="addModelVersion",
    summary="Add a version of a model",
    description="Store the parts of its files first, or read in `missing` which ones are not"
    " stored yet. If the model has a version with the same content, that version is returned, and"
    " gets the `metrics`. So the request can be repeated.",
    responses=responses(*WRITES, "not-found", "conflict", "missing-files", "precondition-failed"),
)
async def add_version(
    backend: TheBackend,
    uploads: TheUploads,
    rights: TheRights,
    request: Request,
    name: Name,
    actor: TheActor,
    body: Annotated[ModelVersionRequest, json_body(MANIFEST_LIMIT)],
) -> ModelVersionAdded:
    problems = check_model_name(name, "path.model")
    if body.alias is not None:
        problems += check_alias(body.alias, "alias")
    if body.origin is not None and body.from_run is not None:
        problems.append(Problem("is not allowed together with `from_run`", field="origin"))
    if problems:
        raise InvalidInput(problems)
    given = None if body.origin is None else ModelOrigin(**body.origin.model_dump())
    origin, metrics = given if isinstance(actor, str) else actor, body.metrics
    if body.from_run is not None:
        kept = await find_kept_model(backend, rights, body.from_run)
        origin, metrics = kept.origin, join_metrics(kept.metrics, body.metrics)
    if body.manifest is not None:
        manifest = await asyncio.to_thread(read_manifest, body.manifest)
    elif body.from_run is not None:
        journal = request.app.state.journal
        scratch = None if journal is None else await journal.process.make_scratch()
        path = body.from_run.path
        manifest = await describe_kept_model(backend, rights.caller, kept, path, scratch)
    else:
        raise InvalidInput([Problem("is required", field="manifest")])
    if body.manifest and (missing := await _missing(backend, uploads, manifest.blobs)):
        text = f"{len(missing)} parts of files are not stored: PUT them to /api/v1/model-files"
        raise HttpProblem("missing-files", text, more={"missing": missing})
    if not keeps_manifest(request.scope):
        manifest = manifest.with_strict(not body.lenient)
        if problems := check_manifest(manifest):
            raise InvalidInput(problems)
    content = manifest.content()
    hash = manifest_hash(content)
    await backend.blobs.put(hash, _one(content))
    kind = AddVersionWithHoldout if manifest.holdout else AddModelVersion
    command = kind(
        at=backend.clock.now(), model=name, manifest=hash, format=manifest.format,
        files=len(manifest.own_files), size=manifest.size,
        blobs=bytes.fromhex("".join(manifest.blobs)),
        base=body.base, learned=bool(manifest.learned), metrics=metrics, origin=origin,
        alias=body.alias or "", if_version=body.if_version, by=actor_name(actor),
    )  # fmt: skip
    version, created = msgspec.convert(await _propose(backend, command), tuple[int, bool])
    if command.origin is not None:
        await trace_new_versions(backend, name)
    return ModelVersionAdded(model=name, version=version, created=created, hash=hash)


@router.get(
    "/models/{model}/versions/{version}",
    operation_id="getModelVersion",
    summary="Show a version of a model",
    response_model=ModelVersionDetailAnswer,
    responses={**NOT_MODIFIED, **responses("not-found")},
)
@may_be_heavy
async def get_version(
    backend: TheBackend, rights: TheRights, name: Name, which: Which, tag: TheTag
) -> Response:
    view = await _find(backend, name, rights.visible)
    # Read before the version: if a rollback comes between, the rejected version is not let through.
    why = (await backend.reads.query(read_rejections, rights.visible)).get((name, which), "")
    wanted = read_which(which)
    found = await backend.reads.query(read_version, name, wanted)
    if found is None:
        what = "alias" if isinstance(wanted, str) else "version"
        raise NotFound(f"model {name} has no {what} {which}")
    content = b"".join([piece async for piece in backend.blobs.open(found.manifest)])
    alias = ModelReference(name, which)
    manifest = model.read_manifest(content)
    warning = find_warning(manifest)
    rejected = why and describe_rejection(alias, found.version, why)
    caller = rights.caller
    if not (rejected or caller.is_admin) and caller.kind is CallerKind.TASK:
        rejected = await backend.reads.query(explain_rejection, str(alias), caller.workflow)
    await note_version_read(backend, caller, name, found.version)
    answer = ModelVersionDetailAnswer(
        warning=warning and f"{name}@{found.version} {warning}",
        rejected=rejected,
        holdout=await backend.reads.query(read_holdout_note, name, found.version, rights.visible),
        **_version_fields(found, view.aliases),
        columns=await _read_columns(backend, manifest),
        lenient=not manifest.strict,
        manifest=msgspec.json.decode(content),
    )
    return respond(answer, headers=tag.headers)


async def _read_columns(backend: TheBackend, manifest: model.Manifest) -> list[str]:
    files = (x for x in manifest.files if x.path == COLUMNS_PATH and x.size <= _MAX_COLUMNS_BYTES)
    content = b"".join([await read_whole(backend.blobs, part) for x in files for part in x.parts])
    try:
        found = msgspec.json.decode(content, type=ColumnTypes)
    except msgspec.DecodeError:
        return []  # There is no such file, or a replica reports what is wrong with it.
    return [f"{each.name} ({each.kind})" for each in found.columns]


def read_which(text: str) -> int | str:
    """Returns the number of a version, or else an alias."""
    return _number(text) if text.isdecimal() else text


def _number(text: str) -> int:
    """Returns the number of a version; 0, which no version has, for anything else."""
    return int(text) if text.isascii() and text.isdecimal() and len(text) <= 15 else 0


@router.delete(
    "/models/{model}/versions/{version}",
    operation_id="deleteModelVersion",
    summary="Delete a version of a model",
    description="Refused while an alias, a service or an unfinished run uses it. Its number is not"
    " used again.",
    responses=responses(*WRITES, "not-found", "conflict"),
)
async def delete_version(backend: TheBackend, name: Name, which: Which, actor: TheActor) -> None:
    command = DeleteModelVersion(backend.clock.now(), name, _number(which), actor_name(actor))
    await _propose(backend, command)


@router.put(
    "/models/{model}/aliases/{alias}",
    operation_id="setModelAlias",
    summary="Make an alias name a version",
    description="Services that follow the alias begin an update to this version.",
    responses=responses(*WRITES, "not-found", "conflict", "precondition-failed"),
)
async def set_alias(
    backend: TheBackend,
    name: Name,
    alias: Alias,
    actor: TheActor,
    body: Annotated[ModelAliasRequest, json_body()],
) -> ModelAliasChanged:
    if problems := check_alias(alias, "path.alias"):
        raise InvalidInput(problems)
    command = SetModelAlias(
        backend.clock.now(), name, alias, body.version, body.if_version, actor_name(actor)
    )
    before = msgspec.convert(await _propose(backend, command), int)
    return ModelAliasChanged(model=name, alias=alias, version=body.version, before=before or None)


@router.delete(
    "/models/{model}/aliases/{alias}",
    operation_id="deleteModelAlias",
    summary="Delete an alias",
    description="Refused while a service follows it. The version stays.",
    responses=responses(*WRITES, "not-found", "conflict", "precondition-failed"),
)
async def delete_alias(
    backend: TheBackend,
    name: Name,
    alias: Alias,
    actor: TheActor,
    if_version: Annotated[
        int | None, Query(ge=1, le=2**53, description="Only if the alias names this version.")
    ] = None,
) -> None:
    command = DeleteModelAlias(backend.clock.now(), name, alias, if_version, actor_name(actor))
    await _propose(backend, command)
