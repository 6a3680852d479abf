"""The ledger orders the changes of experiments, and keeps exactly the blobs that they need."""

import pytest

from grampus.domain.model import ModelOrigin
from grampus.domain.run import AttemptState
from grampus.domain.training.outcome import Summary
from grampus.domain.workflow import Notebook, Task, Workflow
from grampus.ledger.access.commands import AddPerson
from grampus.ledger.experiments.commands import (
    Change,
    ChangeExperiments,
    DeleteArtifacts,
    DropCurves,
    FoldExperiments,
    KeepCurves,
    PutArtifact,
    Stage,
)
from grampus.ledger.experiments.queries import (
    list_curves,
    list_expired_curves,
    measure_journal,
    read_artifacts,
    read_changes,
    read_registry,
)
from grampus.ledger.models.commands import AddModelVersion, DeleteModel, SetModelAlias
from grampus.ledger.runs.commands import DeleteRun, SubmitTrial, pack_definition
from tests.support.worlds.runs_book import refused
from tests.unit.ledger.test_ledger_bookings import Jobs

A, B, C = "a" * 64, "b" * 64, "c" * 64
ADD = AddModelVersion(
    0, "m", C, "mlflow", 1, 1, b"", None, False, {}, ModelOrigin("r", "w", "t", 1), "", None, ""
)


def change(n, *parts):
    return Change(n, f"id{n}", 1, parts, b"")


def blobs(book):
    return book.queries.named_blobs("", 9)


def test_only_the_first_change_of_a_number_counts_and_folding_frees_the_earlier_ones():
    book = Jobs()
    for n, hash, is_first in (1, A, True), (1, C, False), (3, C, False), (2, A, True), (3, B, True):
        assert book.do(ChangeExperiments(0, change(n, hash))) is is_first
    book.do(FoldExperiments(0, change(2, C)), FoldExperiments(0, change(1, A)))
    assert read_changes(book.queries, 0, "") == [change(2, C), change(3, B)]
    assert read_changes(book.queries, 2, "id2") == [change(3, B)]
    assert read_changes(book.queries, 1, "id1") is None
    assert read_changes(book.queries, 2, "of another history") is None
    assert blobs(book) == [B, C]


def test_a_change_and_its_model_are_stored_together_or_not_at_all():
    book = Jobs()
    assert book.do(ChangeExperiments(0, change(1), ADD, version=2)) is False
    refused(
        book.do(ChangeExperiments(0, change(1), SetModelAlias(0, "m", "prod", 1, None, ""))),
        "not-found",
    )
    assert read_changes(book.queries, 0, "") == read_registry(book.queries).versions == []
    assert book.do(ChangeExperiments(0, change(1), ADD, version=1)) is True
    assert read_registry(book.queries).newest == {"m": 1}


def test_artifacts_form_a_tree():
    book = Jobs()
    book.do(
        PutArtifact(0, "1/a/x", 1, (A,)),
        PutArtifact(0, "1/a/x", 1, (B,)),
        PutArtifact(0, "1/ab", 1, (C,)),
    )
    for path in ("1/a", "1/a/x/y"):
        refused(book.do(PutArtifact(0, path, 1, (A,))), "conflict")
    assert blobs(book) == [B, C]
    book.do(DeleteArtifacts(0, "1/a"))
    assert blobs(book) == [C]


def test_curves_outlive_their_run_and_stay_while_a_model_comes_from_it():
    jobs = Jobs(checkpoints=True)
    jobs.book()
    jobs.finish(0, AttemptState.FAILED, summary=Summary({}, {"lr": "0.1"}))
    (found,) = list_curves(jobs.queries, Stage.REPORTED)
    key = found.session, found.n
    jobs.do(KeepCurves(0, ((key, A), (key, B))), DeleteRun(jobs.now, "r"), ADD)
    assert blobs(jobs) == [A, C]
    assert list_expired_curves(jobs.queries, 2**60) == []
    jobs.do(DeleteModel(0, "m", ""))
    assert list_expired_curves(jobs.queries, found.ended) == []
    jobs.do(DropCurves(0, tuple(list_expired_curves(jobs.queries, 2**60))))
    assert blobs(jobs) == []


@pytest.mark.parametrize("mlflow", [False, True])
def test_experiments_learn_of_a_lost_attempt_at_once_and_of_its_late_curves(mlflow):
    jobs = Jobs(checkpoints=True, mlflow=mlflow)
    jobs.book()
    jobs.finish(0, AttemptState.LOST)
    lost = list_curves(jobs.queries, Stage.KEPT)
    assert [each.state for each in lost] == ["LOST"] * mlflow
    jobs.finish(0, AttemptState.SUCCEEDED, summary=Summary({}, {"lr": "0.1"}))
    jobs.do(ChangeExperiments(0, change(1), listed=tuple((each.session, each.n) for each in lost)))
    assert len(list_curves(jobs.queries, Stage.REPORTED)) == 1


@pytest.mark.parametrize(
    ("path", "limit", "expected"),
    [("1/a", 9, ["1/a/x", "1/a/y/z"]), ("1/a", 1, ["1/a/x"]), ("1/a0", 9, ["1/a0"]), ("2", 9, [])],
)
def test_a_path_names_a_file_or_a_folder_but_not_its_neighbors(path, limit, expected):
    book = Jobs()
    for each in ("1/a.txt", "1/a/x", "1/a/y/z", "1/a0", "1/ab/x"):
        book.do(PutArtifact(0, each, 1, (A, B)))
    assert [each.path for each in read_artifacts(book.queries, path, limit)] == expected


def test_the_journal_is_measured_as_its_first_entry_and_the_rest():
    book = Jobs()
    assert measure_journal(book.queries) == (0, 0)
    for n, size in enumerate((100, 3, 4), 1):
        book.do(ChangeExperiments(0, Change(n, f"id{n}", size, (), b"")))
    assert measure_journal(book.queries) == (100, 7)


@pytest.mark.parametrize(("folder", "is_listed"), [("shared", True), ("home/anna", False)])
def test_the_metrics_of_a_private_run_are_kept_but_stay_out_of_experiments(folder, is_listed):
    jobs, task = Jobs(), Task("train", Notebook(f"{folder}/a.ipynb"), checkpoints=True)
    packed = pack_definition(Workflow("note", (task,)).content())
    jobs.do(AddPerson(0, "anna"), SubmitTrial(5, "t", "note", 8, packed, b'{"a":1}', "t", 0, 5))
    jobs.book(run="t")
    jobs.finish(0, AttemptState.SUCCEEDED, summary=Summary({}, {"lr": "0.1"}))
    (found,) = list_curves(jobs.queries, Stage.REPORTED)
    jobs.do(KeepCurves(0, (((found.session, found.n), A),)))
    (kept,) = list_curves(jobs.queries, Stage.KEPT)
    assert (kept.hash, bool(kept.summary), kept.params != b"{}") == (A, is_listed, is_listed)
