"""The record of how an attempt with `reuse: run` used its process."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Annotated

from msgspec import Meta, Struct

#: How many earlier steps a record names, and the length of each text in characters.
MAX_EARLIER, MAX_TEXT = 20, 300
#: How many reasons a summary names.
_MAX_REASONS = 3

_Text = Annotated[str, Meta(max_length=MAX_TEXT)]


class ProcessUse(Struct, frozen=True, array_like=True):
    """What came before an attempt in its process, and what kept it from sharing one."""

    #: The last steps that ran before it in its process, oldest first, and the number of all.
    earlier: Annotated[tuple[_Text, ...], Meta(max_length=MAX_EARLIER)] = ()
    count: Annotated[int, Meta(ge=0, lt=2**53)] = 0
    #: Why it couldn't use the process of an earlier step, or "".
    why_new: _Text = ""
    #: Why no later step could use its process, or "".
    why_ended: _Text = ""


def process_use(
    earlier: Sequence[str] = (), *, why_new: str = "", why_ended: str = "", count: int = 0
) -> ProcessUse:
    """Returns a record within the limits. Pass `count` if `earlier` has only the last steps."""
    names = tuple(name[:MAX_TEXT] for name in earlier[-MAX_EARLIER:])
    return ProcessUse(names, max(count, len(earlier)), why_new[:MAX_TEXT], why_ended[:MAX_TEXT])


def summarize(records: Sequence[ProcessUse], *, is_partial: bool) -> tuple[str, ...]:
    """Returns a few lines about many attempts of a task. `is_partial`: it has further ones."""
    if not records:
        return ()
    reasons = Counter(f"had a new process: {each.why_new}" for each in records if each.why_new)
    reasons.update(f"ended the process: {each.why_ended}" for each in records if each.why_ended)
    shared = sum(each.count > 0 for each in records)
    total = f"the first {len(records):,}" if is_partial else f"{len(records):,}"
    noun = "attempt" if len(records) == 1 else "attempts"
    lines = [f"{shared:,} of {total} {noun} ran in the process of an earlier step"]
    lines += [f"{count:,} {reason}" for reason, count in reasons.most_common(_MAX_REASONS)]
    if len(reasons) > _MAX_REASONS:
        lines.append(f"other reasons, not shown: {len(reasons) - _MAX_REASONS:,}")
    return tuple(lines)
