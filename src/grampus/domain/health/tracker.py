"""Follows conditions over time, and decides when to alert and when to report a recovery.

The conditions that one alert reported are an *incident*, which is resolved with the last of them.
The ledger stores each `Record` together with its alerts, so a new leader repeats none.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from msgspec import Struct
from msgspec.structs import replace

from grampus.domain.definition.workflow_pattern import matches_workflow
from grampus.domain.health.audience import named_workflow
from grampus.domain.health.condition import Condition, Unknown

#: Kind and subject.
Key = tuple[str, str]

#: For so many ms, a new leader neither ends the conditions that it inherited nor alerts on them.
GRACE_MS = 20_000
#: A condition must stay away for the alert delay, within these bounds in ms, to be resolved.
MIN_QUIET_MS, MAX_QUIET_MS = 10_000, 60_000
#: Each relapse within MEMORY_MS multiplies that time by RELAPSE_FACTOR, up to MEMORY_MS.
MEMORY_MS, RELAPSE_FACTOR = 3_600_000, 8
#: A text with changing numbers is recorded at most once in so many ms.
REWORD_MS = 20_000
#: Of each kind, so many conditions are listed, and so many get alerts of their own at one time.
MAX_LISTED, MAX_SEPARATE = 50, 3
MAX_TEXT = 400
#: A restart can't explain these kinds, so they alert after a quarter of the delay.
PROMPT_KINDS = frozenset({"worker_troubled", "broken_gpu", "bucket"})


class Record(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    condition: Condition
    #: False once the condition has gone. The record stays for a while, in case it returns.
    is_present: bool = True
    #: The name of its unresolved incident, or "".
    incident: str = ""
    #: How many incidents it has had recently.
    incidents: int = 0


class Notice(Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """An alert that opens or resolves an incident."""

    incident: str
    is_resolved: bool
    text: str
    workflow: str


@dataclass
class _Entry:
    record: Record
    #: When it was last observed, and when its text last changed, in ms since boot.
    seen: int
    worded: int
    #: For how many ms it has been observed. Short gaps don't reset this, so a crash loop alerts.
    lasted: int = 0
    is_inherited: bool = False


def key_of(condition: Condition) -> Key:
    return condition.kind, condition.subject


def opening_notice(incident: str, conditions: Sequence[Condition]) -> Notice:
    """The ledger calls this too, so the text can only change with a new apply version."""
    first = conditions[0]
    text = f"{first.cause}. {first.remedy[:1].upper()}{first.remedy[1:]}"
    if len(conditions) > 1:
        count = len(conditions) if len(conditions) <= MAX_LISTED else f"more than {MAX_LISTED}"
        text = f"{count} cases of {first.kind}. The first: {text}"
    return Notice(incident, False, text, named_workflow(first))


class Tracker:
    """The state of one leadership. `now` is the wall time and `ticks` the time since boot."""

    def __init__(self, records: Iterable[Record], delay: int, now: int, ticks: int) -> None:
        self._delay = delay
        self._began = self._ticks = ticks
        self._entries: dict[Key, _Entry] = {}
        for record in records:
            age = now - record.condition.since if record.is_present else 0
            lasted = max(0, min(age, self._delay_of(record.condition) - GRACE_MS))
            self._entries[key_of(record.condition)] = _Entry(record, ticks, ticks, lasted, True)

    def records(self) -> dict[Key, Record]:
        return {key: entry.record for key, entry in self._entries.items()}

    def conditions(self) -> list[Condition]:
        return [each.record.condition for each in self._entries.values() if each.record.is_present]

    def observe(self, now: int, ticks: int, found: Iterable[Condition | Unknown]) -> None:
        """Updates the list with everything that the rules have found."""
        found = list(found)
        unknown = {(each.kind, each.subject) for each in found if isinstance(each, Unknown)}
        conditions = [each for each in found if isinstance(each, Condition)]
        present = {key_of(each): each for each in self._limit(conditions)}
        elapsed, self._ticks = ticks - self._ticks, ticks
        for condition in present.values():
            self._on_present(condition, now, elapsed)
        for key, entry in list(self._entries.items()):
            if key in present:
                continue
            is_early = entry.is_inherited and ticks - self._began < GRACE_MS
            if entry.record.is_present and (is_early or unknown & {key, (key[0], None)}):
                entry.seen = ticks
            else:
                self._on_absent(key, entry)

    def take_notices(self, silenced: Sequence[str] = ()) -> list[Notice]:
        """Returns the alerts that are due, and counts them as sent. Those that match one of the
        workflow patterns in `silenced` wait."""
        heard = [each for each in self._entries.values() if not _matches(each.record, silenced)]
        waiting: dict[str, list[_Entry]] = {}
        for entry in heard:
            if entry.record.is_present and not (entry.record.incident or entry.is_inherited):
                waiting.setdefault(entry.record.condition.kind, []).append(entry)
        notices = list(self._resolve(heard))
        for entries in waiting.values():
            due = [each for each in entries if each.lasted >= self._delay_of(each.record.condition)]
            if due and len(entries) > MAX_SEPARATE:
                notices.append(self._open(entries))
            else:
                notices += [self._open([each]) for each in due]
        return notices

    def _limit(self, conditions: list[Condition]) -> Iterator[Condition]:
        """Bounds the size of the list. Conditions that are on it keep their places."""
        by_kind: dict[str, list[Condition]] = {}
        for each in sorted(conditions, key=lambda each: key_of(each) not in self._entries):
            by_kind.setdefault(each.kind, []).append(each)
        for kind, same in by_kind.items():
            for each in same[:MAX_LISTED]:
                yield replace(each, cause=each.cause[:MAX_TEXT], remedy=each.remedy[:MAX_TEXT])
            if more := same[MAX_LISTED:]:
                cause = f"{len(more):,} more cases of {kind} aren't listed"
                yield Condition(kind, "", cause, "look for a common cause", more[0].severity)

    def _on_present(self, condition: Condition, now: int, elapsed: int) -> None:
        entry = self._entries.get(key_of(condition))
        if entry is None or self._begins_again(entry, condition):
            dated = replace(condition, since=condition.since or now)
            record = Record(dated, incidents=entry.record.incidents if entry else 0)
            self._entries[key_of(condition)] = _Entry(record, self._ticks, self._ticks)
            return
        before = entry.record
        after = replace(
            before, condition=replace(condition, since=before.condition.since), is_present=True
        )
        if after != before and (not before.is_present or self._ticks - entry.worded >= REWORD_MS):
            entry.record, entry.worded = after, self._ticks
        entry.lasted += elapsed
        entry.seen, entry.is_inherited = self._ticks, False

    def _begins_again(self, entry: _Entry, condition: Condition) -> bool:
        if entry.record.incident:
            return False
        if condition.kind == "skipped_ticks" and condition.since > entry.record.condition.since:
            return True  # A run has started in between, so nothing hangs.
        return self._has_stayed_away(entry)

    def _on_absent(self, key: Key, entry: _Entry) -> None:
        record = entry.record = replace(entry.record, is_present=False)
        is_remembered = record.incidents and self._ticks - entry.seen < MEMORY_MS
        if self._has_stayed_away(entry) and not (record.incident or is_remembered):
            del self._entries[key]

    def _has_stayed_away(self, entry: _Entry) -> bool:
        quiet = min(max(self._delay, MIN_QUIET_MS), MAX_QUIET_MS)
        if entry.record.incident:
            quiet = min(quiet * RELAPSE_FACTOR ** (entry.record.incidents - 1), MEMORY_MS)
        return not entry.record.is_present and self._ticks - entry.seen >= quiet

    def _delay_of(self, condition: Condition) -> int:
        return self._delay // 4 if condition.kind in PROMPT_KINDS else self._delay

    def _open(self, entries: list[_Entry]) -> Notice:
        conditions = [each.record.condition for each in entries]
        first = conditions[0]
        incident = _own_incident(first)
        if len(entries) > 1:
            incident += "/and-others"
        for each in entries:
            each.record = replace(
                each.record, incident=incident, incidents=each.record.incidents + 1
            )
        return opening_notice(incident, conditions)

    def _resolve(self, entries: list[_Entry]) -> Iterator[Notice]:
        ended: dict[str, Condition] = {}
        for entry in entries:
            if entry.record.incident and self._has_stayed_away(entry):
                ended[entry.record.incident] = entry.record.condition
                entry.record = replace(entry.record, incident="")
        unresolved = {entry.record.incident for entry in self._entries.values()}
        for incident, last in ended.items():
            if incident not in unresolved:
                is_alone = incident == _own_incident(last)
                what = last.cause if is_alone else f"the cases of {last.kind} that came together"
                yield Notice(incident, True, f"resolved: {what}", named_workflow(last))


def _matches(record: Record, patterns: Sequence[str]) -> bool:
    return any(matches_workflow(each, named_workflow(record.condition)) for each in patterns)


def _own_incident(condition: Condition) -> str:
    return f"{condition.kind}/{condition.subject}/{condition.since}"
