"""Prints what the preflight has found, for `grampus service show`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from grampus.cli.output import escape, print_table
from grampus.cli.service.records import MAX_ID, shorten
from grampus.errors import Forbidden

if TYPE_CHECKING:
    from collections.abc import Sequence

    from grampus.sdk.answers import Difference, ServiceInfo
    from grampus.sdk.client import Client

_MAX_OUTPUT = 70


def print_findings(info: ServiceInfo) -> None:
    for at, text in enumerate(info.preflight):
        print(f"{'' if at else 'preflight':9} {escape(text)}")


def read_differences(client: Client, info: ServiceInfo) -> list[Difference]:
    """Returns none to users who may not read records."""
    # During an upgrade, the findings are a part of the rejection.
    if not (info.preflight or info.rejected):
        return []
    try:
        found = client.service(info.name).records(limit=1).differences
    except Forbidden:
        return []
    return [each for each in found if each.revision == info.version]


def print_differences(differences: Sequence[Difference]) -> None:
    if not differences:
        return
    rows = [
        (
            shorten(x.id, MAX_ID),
            shorten(x.input),
            shorten(x.live_output, _MAX_OUTPUT),
            shorten(x.output, _MAX_OUTPUT),
        )
        for x in differences
    ]
    print()
    print_table(("REQUEST", "INPUT", differences[0].live_model, differences[0].model), rows)
