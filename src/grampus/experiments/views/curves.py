"""The curves of a run, with no more points than a chart can show.

Rule: a thinned curve keeps its ends, and the lowest and highest point of each stretch, so that no
spike disappears. NaN counts as the lowest.
"""

from __future__ import annotations

from bisect import bisect_left

from msgspec import Struct

from grampus.domain.tracking.metric_lines import SYSTEM
from grampus.experiments.database import Database

#: A number, or "NaN", which JSON lacks.
Value = float | str
STRETCHES = 500
#: Step, time and value.
Point = tuple[int, int, Value]
_POINT = "step, timestamp, iif(is_nan, 'NaN', value)"
# Without the hint, SQLite reads the points of all runs in the order of their time.
_CURVE = "FROM metrics INDEXED BY index_metrics_run_uuid_key_step WHERE run_uuid = ? AND key = ?"
_HEIGHT = "iif(is_nan, -9e999, value)"


class Curves(Struct):
    curves: dict[str, list[Point]] = {}
    #: Whether the run has more curves than the limit.
    has_more: bool = False


def read_curves(
    db: Database, run: str, find: str, limit: int, leading: list[str], axis: str | None
) -> Curves:
    """Returns the first curves that have `find` in their name, and all such single values.
    Those in `leading` come first. The metric `axis` is added in any case."""
    names = db.column("SELECT key FROM latest_metrics WHERE run_uuid = ?", run)
    found, room = Curves(), limit
    ranks = {name: at for at, name in enumerate(leading)}
    names.sort(key=lambda name: (ranks.get(name, len(leading)), name.startswith(SYSTEM), name))
    for name in names:
        if name != axis and find.lower() not in name.lower():
            continue
        if name != axis and _has_more_than(db, run, name, 1):
            room -= 1
            if room < 0:
                found.has_more = True
                continue
        found.curves[name] = _read_curve(db, run, name)
    if axis in found.curves:
        _align(db, run, found.curves, axis)
    return found


def _align(db: Database, run: str, curves: dict[str, list[Point]], axis: str) -> None:
    """The console matches a curve with its axis by step. If only one of them was logged with steps,
    or neither and not equally often, each point gets the axis's step that is nearest in time."""
    by_time = sorted(curves[axis], key=lambda point: point[1])
    numbered = _count_without_steps(db, run, axis)

    def step_at(time: int) -> int:
        after = bisect_left(by_time, time, key=lambda point: point[1])
        return min(by_time[max(after - 1, 0) : after + 1], key=lambda x: abs(x[1] - time))[0]

    for name, points in curves.items():
        if by_time and _count_without_steps(db, run, name) != numbered:
            curves[name] = [(step_at(time), time, value) for _, time, value in points]


def _count_without_steps(db: Database, run: str, name: str) -> int:
    """Returns how many points `_read_curve` numbers by itself."""
    ends = [db.column(f"SELECT {end}(step) {_CURVE}", run, name) for end in ("min", "max")]
    if ends[0] != ends[1] or not _has_more_than(db, run, name, 1):
        return 0
    return int(db.column(f"SELECT count(*) {_CURVE}", run, name)[0])


def _has_more_than(db: Database, run: str, name: str, points: int) -> bool:
    return bool(db.column(f"SELECT 1 {_CURVE} LIMIT 1 OFFSET ?", run, name, points))


def _read_curve(db: Database, run: str, name: str) -> list[Point]:
    (first,) = db.column(f"SELECT min(step) {_CURVE}", run, name)
    (last,) = db.column(f"SELECT max(step) {_CURVE}", run, name)
    if first != last and _has_more_than(db, run, name, 2 * STRETCHES):
        return _thin_by_step(db, run, name, first, last)
    query = f"SELECT {_POINT} {_CURVE} ORDER BY step, timestamp, rowid"
    points: list[Point] = db.sql.execute(query, (run, name)).fetchall()
    if first == last and len(points) > 1:
        # `log_metric` without a step logs every value at step 0.
        return _thin([(at, time, value) for at, (_, time, value) in enumerate(points)])
    return points


def _thin_by_step(db: Database, run: str, name: str, first: int, last: int) -> list[Point]:
    """Like `_thin`, but without loading every point into Python."""
    width = (last - first) // STRETCHES + 1
    stretches = [(low, min(low + width - 1, last)) for low in range(first, last + 1, width)]
    kept: set[Point] = set()
    for low, high in [(first, first), *stretches, (last, last)]:
        for extreme in ("min", "max"):
            query = f"SELECT {_POINT}, {extreme}({_HEIGHT}) {_CURVE} AND step BETWEEN ? AND ?"
            step, time, value, _ = db.sql.execute(query, (run, name, low, high)).fetchone()
            if step is not None:
                kept.add((step, time, value))
    return sorted(kept, key=lambda point: point[:2])


def _thin(points: list[Point]) -> list[Point]:
    if len(points) <= 2 * STRETCHES:
        return points
    width = len(points) // STRETCHES + 1
    kept = {points[0], points[-1]}
    for start in range(0, len(points), width):
        stretch = points[start : start + width]
        kept |= {min(stretch, key=_height), max(stretch, key=_height)}
    return sorted(kept, key=lambda point: point[0])


def _height(point: Point) -> float:
    return float("-inf") if isinstance(point[2], str) else point[2]
