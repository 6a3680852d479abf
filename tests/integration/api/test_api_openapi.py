"""Tests that the OpenAPI document is complete. `api_conformance.py` compares answers with it."""

from __future__ import annotations

import importlib
import pkgutil
from collections.abc import Iterator
from typing import Any

import pytest
from msgspec import Struct

from grampus.api.app import create_app, describe
from grampus.api.run_notifier import RunNotifier
from grampus.sdk import answers

APP = create_app(None, RunNotifier(), token="x", listen="127.0.0.1")  # type: ignore[arg-type]
DOCUMENT = describe(APP)
OPERATIONS = [
    (f"{method.upper()} {path}", operation)
    for path, methods in DOCUMENT["paths"].items()
    for method, operation in methods.items()
]
EXPECTED = {
    "POST /api/v1/workflows", "GET /api/v1/workflows", "GET /api/v1/workflows/{name}",
    "POST /api/v1/workflows/{name}/pause", "POST /api/v1/workflows/{name}/resume",
    "DELETE /api/v1/workflows/{name}", "PUT /api/v1/bundles/{hash}", "HEAD /api/v1/bundles/{hash}",
    "POST /api/v1/workflows:batch", "GET /api/v1/bundles/{hash}/files",
    "POST /api/v1/runs", "GET /api/v1/runs", "GET /api/v1/runs/{id}", "DELETE /api/v1/runs/{id}",
    "GET /api/v1/runs/{id}/tasks", "POST /api/v1/runs/{id}/cancel",
    "POST /api/v1/runs/{id}/tasks/{task}/table", "GET /api/v1/runs/{id}/tasks/{task}/table",
    "GET /api/v1/runs/{id}/tasks/{task}/result", "GET /api/v1/runs/{id}/logs",
    "GET /api/v1/logs:search",
    "GET /api/v1/runs/{id}/events", "GET /api/v1/workers", "GET /api/v1/attempts",
    "POST /api/v1/workers/{name}/drain", "POST /api/v1/workers/{name}/undrain",
    "GET /api/v1/openapi.json", "DELETE /api/v1/workers/{name}", "GET /api/v1/demand/{group}",
    "GET /api/v1/cluster/tokens", "DELETE /api/v1/cluster/tokens/{id}",
    "POST /api/v1/runs:cancel", "POST /api/v1/runs:delete",
    "POST /api/v1/runs:batch", "POST /api/v1/runs:trial", "POST /api/v1/runs:plan",
    "POST /api/v1/runs/{id}/pause", "POST /api/v1/runs/{id}/resume",
    "POST /api/v1/runs/{id}/retry", "POST /api/v1/runs/{id}/tasks/{task}/declare-lost",
    "POST /api/v1/runs/{id}/tasks/{task}/cancel", "POST /api/v1/runs/{id}/tasks/{task}/set",
    "GET /api/v1/runs/{id}/tasks/{task}/elements",
    "GET /api/v1/runs/{id}/metrics",
    "GET /api/v1/runs/{id}/calls", "POST /api/v1/calls", "PUT /api/v1/calls/arguments/{hash}",
    "GET /api/v1/calls/{number}/value",
    "GET /api/v1/runs/{id}/tasks/{task}/files",
    "GET /api/v1/runs/{id}/tasks/{task}/inputs",
    "GET /api/v1/runs/{id}/tasks/{task}/rendered-inputs",
    "POST /api/v1/runs/{id}/tasks/{task}/commands",
    "GET /api/v1/runs/{id}/commands/{command}",
    "POST /api/v1/runs/{id}/tasks/{task}/ports",
    "GET /api/v1/runs/{id}/tasks/{task}/files/{name}",
    "GET /api/v1/reservations", "POST /api/v1/reservations", "DELETE /api/v1/reservations",
    "GET /api/v1/questions", "GET /api/v1/runs/{id}/tasks/{task}/question",
    "POST /api/v1/runs/{id}/tasks/{task}/answer",
    "GET /api/v1/runs/{id}/story", "GET /api/v1/runs/{id}/explain",
    "GET /healthz", "GET /readyz", "GET /metrics",
    "GET /api/v1/schedules", "GET /api/v1/schedules/{name}", "GET /api/v1/schedules/{name}/next",
    "GET /api/v1/services", "POST /api/v1/services", "GET /api/v1/services/{name}",
    "DELETE /api/v1/services/{name}", "GET /api/v1/services/{name}/story",
    "GET /api/v1/services/{name}/traffic", "POST /api/v1/services/{name}/update",
    "GET /api/v1/services/{name}/records", "GET /api/v1/services/{name}/records/outputs",
    "POST /api/v1/services/{name}/link", "GET /api/v1/services/{name}/address",
    "POST /api/v1/services/{name}/try",
    *(f"POST /api/v1/services/{{name}}/{verb}"
      for verb in ("scale", "restart", "rollback", "stop", "token")),
    "GET /api/v1/dates",
    "GET /api/v1/schedules/{name}/ticks", "POST /api/v1/schedules/{name}/pause",
    "POST /api/v1/schedules/{name}/resume", "POST /api/v1/schedules:trust-clock",
    "POST /api/v1/sources/{name}/pause", "POST /api/v1/sources/{name}/resume",
    "POST /api/v1/schedules/{name}/replay", "POST /api/v1/schedules/{name}/discard",
    "GET /api/v1/cluster",
    "GET /api/v1/health",
    "POST /api/v1/cluster/tokens", "GET /api/v1/cluster/snapshot",
    "GET /api/v1/cluster/storage", "PUT /api/v1/cluster/storage", "DELETE /api/v1/cluster/storage",
    "POST /api/v1/cluster/storage/snapshots",
    "GET /api/v1/cluster/held",
    "POST /api/v1/cluster/held/{action}",
    "GET /api/v1/cluster/diagnostics",
    "GET /api/v1/cluster/upkeep",
    "GET /api/v1/cluster/files",
    "POST /api/v1/cluster/upkeep/backup",
    "POST /api/v1/cluster/upkeep/scrub",
    "GET /api/v1/cluster/expiry",
    "PUT /api/v1/cluster/expiry/snapshot",
    "POST /api/v1/cluster/authority/renew",
    "POST /api/v1/cluster/members/{name}/{action}",
    "POST /api/v1/cluster/checks", "GET /api/v1/cluster/checks/{index}",
    "GET /api/v1/kv", "GET /api/v1/kv/{key}", "PUT /api/v1/kv/{key}", "DELETE /api/v1/kv/{key}",
    "DELETE /api/v1/kv",
    "POST /api/v1/kv:txn", "POST /api/v1/sessions", "DELETE /api/v1/sessions/{session}",
    "POST /api/v1/sessions/{session}/keep-alive", "POST /api/v1/locks/{name}",
    "GET /api/v1/locks", "GET /api/v1/locks/{name}", "POST /api/v1/locks:break",
    "GET /api/v1/sessions", "GET /api/v1/registrations", "GET /api/v1/listeners/{topic}",
    "DELETE /api/v1/locks/{name}", "GET /api/v1/overview",
    "GET /api/v1/runs/{id}/tasks/{task}", "GET /api/v1/workflows/{name}/graph",
    "GET /api/v1/workflows:search", "GET /api/v1/schedules/{name}/calendar",
    "POST /api/v1/workflows/{name}/rollback",
    "GET /api/v1/workflows/{name}/versions",
    "POST /api/v1/deployments", "POST /api/v1/deployments:plan", "GET /api/v1/sources/{name}",
    "POST /api/v1/sources/{name}/rollback",
    "PUT /api/v1/workflows/{name}/versions/{version}/origin",
    *(f"GET /api/v1/workflows/{{name}}/{part}" for part in ("definition", "files", "file", "diff")),
    "GET /api/v1/workflows/{name}/grid", "GET /api/v1/schedules:next",
    "POST /api/v1/login", "POST /api/v1/logout", "GET /api/v1/login", "POST /api/v1/login/sso",
    "POST /api/v1/login/invitation", "POST /api/v1/login/codes", "PUT /api/v1/me/password",
    "POST /api/v1/users/{name}/invitation",
    "GET /api/v1/notes", "GET /api/v1/notes/{path}", "PUT /api/v1/notes/{path}",
    "DELETE /api/v1/notes/{path}", "POST /api/v1/notes/{path}/move",
    "POST /api/v1/notes/{path}/restore", "POST /api/v1/notes/{path}/create-folder",
    "GET /api/v1/note-sync/changes", "POST /api/v1/note-sync/changes",
    "POST /api/v1/note-sync/fetch", "POST /api/v1/note-sync/files",
    "GET /api/v1/note-sync/files/{hash}", "HEAD /api/v1/note-sync/files/{hash}",
    "PUT /api/v1/note-sync/files/{hash}", "PUT /api/v1/note-sync/copies",
    "GET /api/v1/note-sync/servers",
    "GET /api/v1/interpreters", "POST /api/v1/interpreters", "GET /api/v1/interpreters/{id}",
    "DELETE /api/v1/interpreters/{id}", "GET /api/v1/interpreters/kernels",
    "GET /api/v1/interpreters/copies", "GET /api/v1/interpreters/activity",
    "GET /api/v1/interpreters/sessions", "POST /api/v1/interpreters/sessions",
    "PATCH /api/v1/interpreters/sessions/{id}", "DELETE /api/v1/interpreters/sessions/{id}",
    "POST /api/v1/workbench", "GET /api/v1/interpreters/secrets",
    "GET /api/v1/workbench/schedules", "POST /api/v1/workbench/schedules",
    "GET /api/v1/models", "GET /api/v1/models/{model}", "DELETE /api/v1/models/{model}",
    "POST /api/v1/models/{model}/versions", "GET /api/v1/models/{model}/versions/{version}",
    "DELETE /api/v1/models/{model}/versions/{version}", "GET /api/v1/lineage",
    "GET /api/v1/models/{model}/versions/{version}/lineage", "GET /api/v1/services/{name}/models",
    "PUT /api/v1/models/{model}/aliases/{alias}", "DELETE /api/v1/models/{model}/aliases/{alias}",
    "POST /api/v1/models/{model}/aliases/{alias}/rollback", "GET /api/v1/services/{name}/example",
    "GET /api/v1/alerts/rules", "POST /api/v1/alerts/rules", "DELETE /api/v1/alerts/rules/{id}",
    "GET /api/v1/alerts/mutes", "PUT /api/v1/alerts/mutes", "GET /api/v1/alerts/notifications",
    "POST /api/v1/alerts/notifications", "GET /api/v1/alerts/notifications/{id}",
    "PUT /api/v1/model-files/{hash}", "HEAD /api/v1/model-files/{hash}",
    "GET /api/v1/model-files/{hash}",
    *(f"{method} /api/v1/{items}/{{name}}"
      for method in ("GET", "PUT", "DELETE") for items in ("secrets", "connections", "variables")),
    "POST /api/v1/secrets:allow", "GET /api/v1/variables", "POST /api/v1/airflow",
    "GET /api/v1/secrets", "GET /api/v1/connections", "GET /api/v1/cluster/backup-key",
    "POST /api/v1/cluster/backup-key/stored", "POST /api/v1/cluster/backup-key/unlock",
    "GET /api/v1/users", "POST /api/v1/users", "GET /api/v1/users/{name}", "GET /api/v1/me",
    "POST /api/v1/users/{name}/disable", "POST /api/v1/users/{name}/enable", "POST /api/v1/grants",
    "DELETE /api/v1/grants", "GET /api/v1/tokens", "POST /api/v1/tokens", "GET /api/v1/audit",
    "DELETE /api/v1/tokens/{token}", "POST /api/v1/cluster/token/renew",
    "GET /api/v1/backfills", "POST /api/v1/backfills", "GET /api/v1/backfills/{id}",
    "POST /api/v1/backfills:accept",
    "POST /api/v1/backfills:preview", "POST /api/v1/backfills/{id}/{action}",
    "GET /api/v1/hooks", "PUT /api/v1/hooks/{name}", "DELETE /api/v1/hooks/{name}",
    "POST /api/v1/hooks/{name}", "POST /api/v1/topics/{topic}",
    "GET /api/v1/topics/{topic}",
    "GET /api/v1/workflows/{name}/packages", "POST /api/v1/workflows/{name}/packages/refresh",
    "GET /api/v1/runs/{id}/packages",
    "GET /api/v1/pools", "GET /api/v1/pools/{name}", "PUT /api/v1/pools/{name}",
    "DELETE /api/v1/pools/{name}",
    "GET /api/v1/datasets", "GET /api/v1/datasets/{name}", "DELETE /api/v1/datasets/{name}",
    "POST /api/v1/datasets/{name}/versions", "GET /api/v1/datasets/{name}/versions/{version}",
    "GET /api/v1/datasets/{name}/versions/{version}/files",
    "GET /api/v1/datasets/{name}/versions/{version}/changes",
    "GET /api/v1/datasets/{name}/versions/{version}/preview",
    "GET /api/v1/datasets/{name}/versions/{version}/content",
    "GET /api/v1/datasets/{name}/workflows",
    "GET /api/v1/datasets:graph", "GET /api/v1/datasets/{name}/strip",
    "GET /api/v1/cluster/isolation", "PUT /api/v1/cluster/isolation",
    "POST /api/v1/datasets/{name}/versions/{version}/reads",
    "POST /api/v1/datasets/{name}/versions/{version}/restore", "POST /api/v1/runs/{id}/undo-writes",
    "POST /api/v1/datasets/{name}/missing-parts",
    "GET /api/v1/datasets/{name}/versions/{version}/partitions",
    "POST /api/v1/datasets/{name}/parts", "GET /api/v1/datasets/{name}/parts",
    "POST /api/v1/datasets/{name}/staged-partitions", "POST /api/v1/datasets/{name}/partitions",
    "POST /api/v1/datasets/{name}/drop-partitions",
    "GET /api/v1/datasets/{name}/parts/{hash}", "PUT /api/v1/datasets/{name}/parts/{hash}",
    "GET /api/v1/quotas", "PUT /api/v1/quotas/{pattern}", "DELETE /api/v1/quotas/{pattern}",
}  # fmt: skip


def test_the_document_has_every_route_and_no_other() -> None:
    assert {name for name, _ in OPERATIONS} == EXPECTED


@pytest.mark.parametrize(("name", "operation"), OPERATIONS)
def test_every_operation_is_told_completely(name: str, operation: dict[str, Any]) -> None:
    assert operation["summary"]
    assert operation["tags"]
    assert operation["operationId"].isalnum()
    statuses = set(operation["responses"])
    assert [s for s in statuses if s.startswith("2")]
    assert "500" in statuses
    open_to_all = operation.get("security") == []
    checks_itself = operation["operationId"] in ("login", "checkInvitation", "sendHook")
    assert ("401" in statuses) is (not open_to_all or checks_itself)
    for status, response in operation["responses"].items():
        assert response["description"]
        if status[0] in "45":
            assert list(response["content"]) == ["application/problem+json"], (name, status)
    for parameter in operation.get("parameters", ()):
        assert parameter["description"], (name, parameter["name"])


def test_operation_ids_are_unique_and_references_lead_somewhere() -> None:
    ids = [operation["operationId"] for _, operation in OPERATIONS]
    assert len(set(ids)) == len(ids)

    def references(part: object) -> Iterator[str]:
        if isinstance(part, dict):
            if isinstance(part.get("$ref"), str):
                yield part["$ref"]
            for value in part.values():
                yield from references(value)
        elif isinstance(part, list):
            for value in part:
                yield from references(value)

    known = {f"#/components/schemas/{name}" for name in DOCUMENT["components"]["schemas"]}
    used = set(references(DOCUMENT))
    assert used - known == set()
    assert "#/components/schemas/Workflow" in used


#: Answers that the SDK puts together itself, or reads from a stream.
ASSEMBLED = {
    "AddedModel",
    "DatasetPut",
    "DagFinding",
    "DagReport",
    "Deployment",
    "Interpreter",
    "InterpreterUse",
    "MetricRow",
    "ModelUpdate",
    "Note",
    "RunEvent",
    "SavedNote",
}


def test_the_answers_of_the_sdk_have_only_fields_that_the_api_sends() -> None:
    sent = [set(each.get("properties", ())) for each in DOCUMENT["components"]["schemas"].values()]
    modules = pkgutil.iter_modules(answers.__path__, f"{answers.__name__}.")
    structs = {
        each
        for module in modules
        for each in vars(importlib.import_module(module.name)).values()
        if isinstance(each, type) and issubclass(each, Struct) and each.__module__ == module.name
    }
    unknown = {
        struct.__name__: missing
        for struct in structs
        if (missing := min((set(struct.__struct_encode_fields__) - s for s in sent), key=len))
    }
    assert len(structs) > 60
    assert unknown.keys() == ASSEMBLED, str(unknown)
