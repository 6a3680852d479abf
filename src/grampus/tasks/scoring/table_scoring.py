"""Runs one `score` task: claims pieces of the files, and writes their results."""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import TypeVar

from grampus.clock import SystemClock
from grampus.domain.model import manifest_hash
from grampus.domain.workflow import Score
from grampus.tasks.failure import TaskFailure
from grampus.tasks.models.gpus import idle_gpu_warning
from grampus.tasks.models.opening import open_model
from grampus.tasks.scoring.csv_format import divide_csv
from grampus.tasks.scoring.earlier_results import presumed_records, review_results
from grampus.tasks.scoring.files import DataFile, find_files, is_table
from grampus.tasks.scoring.notices import notice
from grampus.tasks.scoring.parquet_table import (
    divide_parquet,
)
from grampus.tasks.scoring.partitions import find_partitions
from grampus.tasks.scoring.pieces import (
    WHOLE,
    Extent,
    Piece,
    is_large,
    pieces_of,
    pieces_of_files,
)
from grampus.tasks.scoring.progress import Done, Start
from grampus.tasks.scoring.results import Record, Results
from grampus.tasks.scoring.scorer import Scorer, UnknownOutputs
from grampus.tasks.scoring.sources import Sources

#: Part of the key of each result. Raise it when a correction changes the results of the same
#: files, so that those are written again.
RESULTS_VERSION = 3
T = TypeVar("T")


def score_tables(
    action: Score,
    model_folder: str,
    source: Sequence[str],
    target: str,
    run: str,
    task: str,
    version: str = "",
    copies: Mapping[str, str] | None = None,
) -> dict[str, int]:
    """Scores the pieces that this task is the first to claim in its run.

    `source` and `target` are those of `action` without templates. Returns the result of the task.
    `version` is a name such as `delay@3`. For `copies`, see `Sources`. Raises TaskFailure."""
    model = cache(lambda: open_model(Path(model_folder)))
    files = find_files(source, target, notice, lambda: bool(model().upload_inputs))
    are_tables = is_table(files[0].path)
    partitions = find_partitions(files) if are_tables else {}
    results = Results(target, run, task, SystemClock().now())
    sources = Sources(source, copies or {})
    # Each task begins at another position, so that two tasks rarely try to claim the same piece.
    share = action.part / max(action.parts, 1)
    if are_tables:
        extents = {file: _divide(file, results) for file in _rotated(files, share)}
        pieces = [piece for file in files for piece in pieces_of(file, extents[file])]
    else:
        pieces = pieces_of_files(files)
    _check_names(pieces)
    records = presumed_records(results.folder, pieces[0], sources) | results.read_all()
    review = review_results(results.folder, records, pieces, sources)
    if review.refusal:
        raise TaskFailure(review.refusal)
    if not sources.is_copy(results.folder):  # A dataset keeps its earlier versions.
        _check_foreign_files(results, pieces)
    for result in review.superseded:
        results.delete(result)
    manifest = manifest_hash(Path(model_folder, "manifest.json").read_bytes())
    settings = (
        manifest,
        action.columns,
        action.keep,
        RESULTS_VERSION,
        sorted(action.params.items()),
        sorted(action.rename.items()),
        action.on_error,
        [action.version_column, version] if action.version_column else [],
    )
    keys = {piece: piece.key(sources.name(piece.file.path), settings) for piece in pieces}

    def find(piece: Piece) -> Record | None:
        return results.find(piece.result, keys[piece], lambda: sources.stamp(piece))

    before = {piece for piece in pieces if (record := find(piece)) and record.run != run}
    print(Start(len(pieces), len(before)))
    scorer: Scorer | None = None
    rows = done = 0
    faults: list[str] = []
    waiting = _rotated(pieces, share)
    for number, piece in enumerate(waiting):
        key = keys[piece]
        is_own = int(key, 16) % max(action.parts, 1) == action.part
        if piece in before or find(piece) or not results.claim(key, is_own):
            continue
        if scorer is None:
            has_files = not are_tables or bool(model().file_inputs)
            scorer = Scorer(action, model(), has_files, version)
        try:
            found = scorer.score(piece, partitions.get(piece.file, {}), key, results, sources)
        except TaskFailure as error:
            if isinstance(error, UnknownOutputs) and number < len(pieces):
                waiting.append(piece)  # Rows of other files can show what the model returns.
                continue
            faults.append(str(error))
            print(error)
            continue
        if found and not rows and (warning := idle_gpu_warning(model(), has_predicted=True)):
            notice(warning, "warning: ")
        rows, done = rows + found, done + 1
        print(Done(piece.result, found))
    if scorer is not None and scorer.bad_rows:
        count = f"{scorer.bad_rows:,} row{'' if scorer.bad_rows == 1 else 's'}"
        notice(f"{count} could not be scored and got an error instead, such as {scorer.first_bad}")
    if faults:
        more = "" if len(faults) == 1 else f" (and {len(faults) - 1} more: see the log)"
        raise TaskFailure(faults[0] + more)
    if all(map(find, pieces)):
        results.finish()
    counts = {"rows": rows, "files": done, "before": len(before)}
    if action.on_error == "mark":
        counts["errors"] = scorer.bad_rows if scorer is not None else 0
    return counts


def _rotated(items: Sequence[T], share: float) -> list[T]:
    """Returns the items in a rotated order: the first ones come last. `share`: how many, as a
    fraction of all items."""
    first = int(len(items) * share)
    return [*items[first:], *items[:first]]


def _divide(file: DataFile, results: Results) -> list[Extent]:
    """Returns the parts of a file. A large CSV file is read for that, which takes a while.

    A file that cannot be read is not divided: its fault is found when it is scored."""
    if not is_large(file):
        return [WHOLE]
    name = hashlib.sha256(repr(file).encode()).hexdigest()
    try:
        if file.is_parquet:
            return divide_parquet(file)
        return results.remember(f"extents-{name}", lambda: divide_csv(file), list[Extent])
    except TaskFailure:
        return [WHOLE]


def _check_foreign_files(results: Results, pieces: Sequence[Piece]) -> None:
    if foreign := [piece.result for piece in pieces if results.is_foreign(piece.result)]:
        more = f" (and {len(foreign) - 1:,} more like it)" if len(foreign) > 1 else ""
        raise TaskFailure(
            f"{Path(results.folder, foreign[0])}{more} isn't a result that Grampus has recorded,"
            " and this run would replace it. Score into another folder, or move or delete that"
            " file first"
        )


def _check_names(pieces: Sequence[Piece]) -> None:
    for result, count in Counter(piece.result for piece in pieces).items():
        if count > 1:
            raise TaskFailure(f"{count} files have the result {result}: score them one by one")
