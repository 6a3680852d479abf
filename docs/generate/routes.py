"""The list of HTTP routes, from the OpenAPI document and the table of rights."""

from __future__ import annotations

from collections.abc import Iterator

from grampus.api.app import create_app, describe
from grampus.api.rights.table import RULES, On
from grampus.api.routes.airflow import assets, rest

_INTRODUCTION = """# HTTP routes

Paths start with `/api/v1`, except for `/healthz`, `/readyz`, `/metrics` and Airflow's routes.
See [HTTP API](http.md) for authentication, conventions and errors, and a server's
`/api/v1/openapi.json` for parameters and fields.

Each route lists its operation, which you can pass to `grampus token create --only`,
and the [role](roles.md) that it needs. The last column uses these short forms:

| Short form | What your role has to cover |
|---|---|"""
#: Short forms for the subjects that many routes have. The introduction explains them.
_SUBJECTS = {
    On.LIST: "visible items",
    On.OWN: "your kernels",
    On.KEY: "the key",
    On.NOTE: "the note",
    On.FILE: "the file",
}


def lines() -> Iterator[str]:
    document = describe(create_app(None, None, token="-", listen="127.0.0.1"))
    sections: dict[str, list[str]] = {tag["name"]: [] for tag in document["tags"]}
    for path, methods in sorted(document["paths"].items()):
        for method, operation in methods.items():
            route = f"{method.upper()} {path.removeprefix('/api/v1')}"
            row = _row(route, operation["operationId"], operation["summary"])
            sections[operation["tags"][0]].append(row)
    # MLflow defines its own API, so the OpenAPI document leaves it out.
    sections["experiments"] = [_row("/mlflow/{path}", "callMlflow", "Use MLflow's REST API")]
    # So does Airflow.
    sections["airflow"] = [
        _row(f"{min(route.methods)} {path}", route.operation_id, route.summary)
        for route in (*rest.router.routes, *assets.router.routes)
        for path in [route.path.replace("v{major}", "{v1,v2}")]
    ]

    yield _INTRODUCTION
    yield from (f"| {short} | {on.value} |" for on, short in _SUBJECTS.items())
    for name, rows in sections.items():
        yield f"\n## {name.capitalize()}"
        yield "| Route | Operation | Role |\n|---|---|---|"
        yield from rows


def _row(route: str, operation: str, summary: str) -> str:
    rule = RULES[operation]
    subject = _SUBJECTS.get(rule.on, rule.on.value)
    if rule.on in (On.OPEN, On.CALLER):
        role = subject
    elif rule.tasks is rule.role:
        role = f"{rule.role} for {subject}"
    else:
        role = f"{rule.role}, or a task, for {subject}"
    return f"| `{route}` | {summary} (`{operation}`) | {role} |"
