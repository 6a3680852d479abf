"""Reports the settings of container files that tasks don't get.

Grampus never applies them by itself. A repository often has one such file for each stage, and only
the team knows which one is in use."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from grampus.domain.airflow.facts import DagFacts, Finding
from grampus.errors import Problem
from grampus.sdk.checkout.file_rule import listed
from grampus.sdk.deploying.airflow.config import (
    CATCHUP,
    CRON_INTERVALS,
    DELTA_INTERVALS,
    TIME_ZONE,
    affects_tasks,
)
from grampus.sdk.deploying.airflow.container_files import Setting
from grampus.sdk.loading.dag_files import AIRFLOW_FILE

OTHER_SETTINGS = "other_settings"
#: Airflow 3's defaults. For Airflow 2, the tasks' environment overrides them.
DATE_DEFAULTS = {
    TIME_ZONE: "utc",
    CATCHUP: "false",
    CRON_INTERVALS: "false",
    DELTA_INTERVALS: "false",
}
_SPELLINGS = {"1": "true", "t": "true", "0": "false", "f": "false", "etc/utc": "utc"}


def unapplied(
    settings: Iterable[Setting], env: Mapping[str, str], explicit: Collection[str]
) -> list[Setting]:
    """Returns the first place at which each variable differs from `env`, which tasks get. The
    team has decided on the variables in `explicit`."""
    current = {**DATE_DEFAULTS, **env}
    found: dict[str, Setting] = {}
    for each in settings:
        value = current.get(each.variable)
        if value is not None and each.variable in DATE_DEFAULTS:
            is_same = _normalized(value) == _normalized(each.value)
        else:
            is_same = value == each.value
        if not is_same and each.variable not in explicit:
            found.setdefault(each.variable, each)
    return list(found.values())


def _normalized(value: str) -> str:
    return _SPELLINGS.get(value.lower(), value.lower())


def date_findings(
    dag: DagFacts, settings: Sequence[Setting], env: Mapping[str, str]
) -> Iterator[Finding]:
    if (timetable := dag.timetable) is None:
        return
    relevant = {CATCHUP, CRON_INTERVALS if timetable.cron else DELTA_INTERVALS}
    # A DAG in another zone than the default one has chosen that zone itself.
    if not timetable.cron or _normalized(timetable.tz) == _normalized(env.get(TIME_ZONE, "utc")):
        relevant.add(TIME_ZONE)
    for each in settings:
        if each.variable in relevant:
            text = f"its dates may be wrong, because of {each.file}:{each.line}. {_advice(each)}"
            yield Finding(text, dag.line, difference=OTHER_SETTINGS)


def notes_about(settings: Sequence[Setting], with_dates: bool) -> Iterator[Problem]:
    """Shows only the values that affect dates, because the others may be secrets."""
    needed: dict[str, list[str]] = defaultdict(list)
    unused: dict[str, list[str]] = defaultdict(list)
    for each in settings:
        if each.variable not in DATE_DEFAULTS:
            by_file = needed if affects_tasks(each.variable) else unused
            by_file[each.file].append(each.variable)
        elif with_dates:
            text = f"your DAGs may get other dates than in Airflow. {_advice(each)}"
            yield Problem(text, each.file, each.line)
    for file, names in needed.items():
        text = f"tasks get these settings only if you add them to `env` in {AIRFLOW_FILE}"
        yield Problem(f"{text}: {', '.join(names)}", file)
    for file, names in unused.items():
        yield Problem(f"these settings have no effect: {listed(names)}", file)


def _advice(setting: Setting) -> str:
    is_plain = re.fullmatch(r"[\w/+-]+", setting.value) and setting.value != "system"
    line = f"env: {{{setting.variable}: {setting.value if is_plain else 'VALUE'}}}"
    return f"Grampus applies that setting only if you add `{line}` to {AIRFLOW_FILE}"
