"""Says how a refresh has changed the packages of a version since it last ran."""

from __future__ import annotations

from grampus.domain.definition.pins import Pins
from grampus.ledger.packages.queries import list_resolutions, read_generation
from grampus.ledger.runs.queries.queries import RunQueries
from grampus.ledger.runs.story import listed

_MAX_NAMED = 5


def describe_package_changes(queries: RunQueries, workflow: str, version: int) -> str:
    """Returns a note for a rollback to `version`, or "" if its packages are the same."""
    db = queries.database
    if not read_generation(db, workflow):
        return ""
    sql = "SELECT id FROM run WHERE workflow = ? AND version <= ? ORDER BY seq DESC LIMIT 1"
    run = db.value(sql, (workflow, version))
    if run is not None and read_generation(db, workflow, run) == read_generation(db, workflow):
        return ""
    present = list_resolutions(queries, workflow, version, None)
    earlier = list_resolutions(queries, workflow, version, run)
    changes, is_unknown = dict[str, None](), False
    for old, new in zip(earlier, present, strict=True):
        pins = {(each.platform, each.model): each.pins for each in new.resolutions}
        is_unknown |= run is None or not old.resolutions
        for each in old.resolutions:
            if (now := pins.get((each.platform, each.model))) is None:
                is_unknown = True
            else:
                changes |= dict.fromkeys(_differences(each.pins, now))
    advice = "A rollback doesn't undo `packages refresh`: name the old versions in `requires`"
    if changes:
        return f"its packages differ: {listed([*changes], _MAX_NAMED)}. {advice}"
    return f"its packages may differ from when v{version} ran. {advice}" if is_unknown else ""


def _differences(old: Pins, new: Pins) -> list[str]:
    before = {pin.name: pin.version or pin.commit for pin in old}
    after = {pin.name: pin.version or pin.commit for pin in new}
    return [
        f"{name} {before.get(name, 'none')} → {after.get(name, 'none')}"
        for name in sorted(before | after)
        if before.get(name) != after.get(name)
    ]
