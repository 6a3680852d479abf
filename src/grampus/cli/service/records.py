"""`grampus service records`: lists recorded requests, or shows the one with an ID."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer

from grampus.cli.options import Connect, Format, Output
from grampus.cli.output import escape, note, print_json, print_table, short_size
from grampus.cli.service.options import Name
from grampus.cli.times import local_time
from grampus.errors import NotFound

if TYPE_CHECKING:
    from grampus.sdk.answers.records import RecordedRequest, ServiceRecords

_MAX_CELL = 40
#: A trace ID or a SHA-256 fits, so that you can copy it.
MAX_ID = 64


def service_records(
    connect: Connect,
    name: Name,
    id: Annotated[
        str | None, typer.Argument(metavar="ID", help="A request's X-Request-Id.")
    ] = None,
    output: Output = Format.text,
) -> None:
    """List the newest recorded requests, or show the one with an ID.

    To download all of them as Parquet, run: grampus dataset get NAME.records"""
    with connect() as client:
        found = client.service(name).records(id)
    if id is not None and not found.items:
        text = f"{name} has no record of request {id}. New ones take about 10 seconds to appear"
        raise NotFound(f"{text}. {_summary(name, found)}")
    if output is Format.json:
        print_json(found)
    elif id is not None:
        print("\n\n".join(map(_describe, found.items)))
        if version := found.items[0].version:
            note(f"to see its training run and data: grampus model show {version}")
    else:
        rows = [
            (
                shorten(x.id, MAX_ID), local_time(x.time), x.version, str(x.status),
                shorten(x.input), shorten(x.output),
            )
            for x in found.items
        ]  # fmt: skip
        if rows:
            print_table(("ID", "TIME", "VERSION", "STATUS", "INPUT", "OUTPUT"), rows)
        note(_summary(name, found))


def _summary(name: str, found: ServiceRecords) -> str:
    totals = f"{found.stored:,} stored ({short_size(found.size)}), {found.dropped:,} dropped"
    if found.sample:
        return f"{name} records {100 * found.sample:g}% of its requests: {totals}"
    return f"{name} isn't recording: {totals}. To start, add `record: true` to its file"


def _describe(record: RecordedRequest) -> str:
    lines = {
        "request": f"{record.id}, {local_time(record.time)}",
        "version": record.version,
        "status": f"{record.status} after {record.duration_ms:.1f} ms",
        "input": record.input,
        "output": record.output,
        "note": record.note,
    }
    return "\n".join(f"{label:9} {escape(text)}" for label, text in lines.items() if text)


def shorten(text: str, most: int = _MAX_CELL) -> str:
    return text if len(text) <= most else text[: most - 1] + "…"
