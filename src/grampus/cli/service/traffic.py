"""Prints counts, errors and latencies of the requests to a service, in `service show` and during an
update in steps."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from grampus.cli.output import note, print_table
from grampus.cli.service.note_text import newest_text
from grampus.errors import GrampusError

if TYPE_CHECKING:
    from collections.abc import Sequence

    from grampus.domain.workflow import Workflow
    from grampus.sdk.answers import ServiceInfo, ServiceTraffic, VersionTraffic
    from grampus.sdk.client import Client

#: Time between two lines about the same step, in seconds.
REPORT_INTERVAL_S = 10.0


def read_traffic(client: Client, name: str) -> ServiceTraffic | None:
    """Returns the traffic of a service, or None if there is no leader."""
    try:
        return client.service(name).traffic()
    except GrampusError:
        return None


def print_traffic(info: ServiceInfo, traffic: ServiceTraffic) -> None:
    """Prints a row for each version that got requests."""
    if not traffic.versions:
        return
    print()
    print(f"requests of the last {traffic.seconds // 60} minutes")
    rows = [
        (
            str(each.version or "none"), each.model, _share(info, each.version), str(each.requests),
            f"{each.failed} ({error_rate(each)})", str(each.refused), _ms(each.p50_ms),
            _ms(each.p99_ms), str(each.waiting),
        )
        for each in traffic.versions
    ]  # fmt: skip
    head = ("REVISION", "MODEL", "SHARE", "REQUESTS", "FAILED", "REFUSED", "P50", "P99", "OPEN")
    print_with_models(head, rows)


def print_with_models(head: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
    """Prints a table, and leaves out its column MODEL if that is empty."""
    at = head.index("MODEL")
    if any(row[at] for row in rows):
        print_table(head, rows)
    else:
        print_table((*head[:at], *head[at + 1 :]), [(*row[:at], *row[at + 1 :]) for row in rows])


def _share(info: ServiceInfo, version: int) -> str:
    if not version:
        return ""
    if info.update is None:
        return "100 %" if version == (info.live or info.version) else "0 %"
    if version == info.version:
        return f"{info.update.share} %"
    return f"{100 - info.update.share} %" if version == info.live else "0 %"


def _ms(value: float | None) -> str:
    return "" if value is None else f"{value:g} ms"


def error_rate(traffic: VersionTraffic | None) -> str:
    """Returns the share of failed requests, such as `0.1 %`."""
    if traffic is None:
        return "0.0 %"
    return f"{100 * traffic.failed / max(1, traffic.requests):.1f} %"


def count_beside(info: ServiceInfo) -> int:
    """Returns how many replicas of the next version answer in addition to the live ones, during a
    step of an update."""
    if info.update is None or info.update.share == 100:
        return 0
    return sum(m.version == info.version and m.state == "READY" for m in info.members)


def longest_steps(workflow: Workflow) -> int:
    """Returns the maximum duration of all steps of an update in ms, if the new version answers."""
    from grampus.domain.service import MAX_STEP_TIMES

    update = None if workflow.service is None else workflow.service.update
    return 0 if update is None else MAX_STEP_TIMES * update.each * (len(update.steps) - 1)


def explain_step(info: ServiceInfo, traffic: ServiceTraffic | None) -> str:
    """Returns when the present step of an update ends, or "" if it does not wait for requests."""
    update, name = info.update, info.name
    if update is None or not count_beside(info):
        return ""
    if update.paused:
        return f"to resume: grampus service rollout {name} resume"
    import msgspec

    from grampus.domain.scalars.duration import format_duration
    from grampus.domain.service import MAX_STEP_TIMES
    from grampus.domain.workflow import StepwiseUpdate

    rules = msgspec.convert((info.definition or {})["service"]["update"], StepwiseUpdate)
    new = next((e for e in traffic.step if e.version == info.version), None) if traffic else None
    count = 0 if new is None else new.requests
    return (
        f"step {update.step} of {len(update.steps)} ends after {format_duration(rules.each)} and"
        f" {rules.least} requests (revision {info.version} has received {count}), at the latest"
        f" after {format_duration(MAX_STEP_TIMES * rules.each)}"
    )


class StepReporter:
    """Reporter that prints the state of the present step of an update, every REPORT_INTERVAL_S if
    it has changed."""

    def __init__(self, client: Client) -> None:
        self._client = client
        #: For each service, the text that was printed last, and the time of the next check in
        #: seconds.
        self._last: dict[str, tuple[str, float]] = {}

    def report(self, info: ServiceInfo) -> None:
        if info.update is None or not 0 < info.update.share < 100:
            return
        now = time.monotonic()
        text, due = self._last.get(info.name, ("", now + REPORT_INTERVAL_S))
        self._last.setdefault(info.name, (text, due))
        if now < due:
            return
        traffic = read_traffic(self._client, info.name)
        new = text if traffic is None else describe_step(info, traffic)
        if new != text:
            note(f"{info.name}: {new}")
        self._last[info.name] = new, now + REPORT_INTERVAL_S


def describe_step(info: ServiceInfo, traffic: ServiceTraffic) -> str:
    """Returns, for example, `revision 4 gets 25 % of requests: 0.1 % errors, live 0.0 %`."""
    assert info.update is not None
    by_version = {each.version: each for each in traffic.step}
    text = f"{newest_text(info)} gets {info.update.share} % of requests"
    new = by_version.get(info.version)
    if new is None or not new.requests:
        return f"{text}: none yet"
    return f"{text}: {error_rate(new)} errors, live {error_rate(by_version.get(info.live))}"
