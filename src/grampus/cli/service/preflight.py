"""Prints what the preflight has found, for `grampus service show`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from grampus.cli.output import escape, print_table
from grampus.errors import Forbidden

if TYPE_CHECKING:
    from collections.abc import Sequence

    from grampus.sdk.answers import Difference, ServiceInfo
    from grampus.sdk.client import Client

_MAX_INPUT, _MAX_OUTPUT = 40, 70


def print_findings(info: ServiceInfo) -> None:
    for at, text in enumerate(info.preflight):
        print(f"{'' if at else 'preflight':9} {escape(text)}")


def read_differences(client: Client, info: ServiceInfo) -> list[Difference]:
    """Returns none to users who may not read records."""
    # During an upgrade, the findings are a part of the rejection.
    if not any("disagrees with" in text for text in (*info.preflight, info.rejected)):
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
        (x.id, _cut(x.input, _MAX_INPUT), _cut(x.live_output), _cut(x.output)) for x in differences
    ]
    print()
    print_table(("REQUEST", "INPUT", differences[0].live_model, differences[0].model), rows)


def _cut(text: str, most: int = _MAX_OUTPUT) -> str:
    return text if len(text) <= most else text[: most - 1] + "…"
