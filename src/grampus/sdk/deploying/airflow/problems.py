"""Lists the findings that hold DAGs back."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from dataclasses import replace

from grampus.errors import Problem
from grampus.sdk.answers import DagReport


def blocking_problems(reports: Iterable[DagReport]) -> list[Problem]:
    """A difference that whole DAGs share, such as a plugin's, appears once with all their ids."""
    same: dict[tuple[str, int | None], list[Problem]] = defaultdict(list)
    for number, report in enumerate(reports):
        for each in report.findings:
            if not each.accepted:
                is_shared = each.difference and not each.tasks and each.line == report.line
                same[each.text, None if is_shared else number].append(report.describe(each))
    return [
        replace(group[0], field=", ".join(each.field or "" for each in group))
        for group in same.values()
    ]
