"""The ledger decides which objects may be deleted, whatever a stale leader proposes."""

import pytest

from grampus.domain.run import Value
from grampus.domain.workflow import Shell, Task
from grampus.ledger.bucket.commands import (
    DETOUR_MS,
    UNUSED_MS,
    ForgetObjects,
    RecordObject,
    RecordUpload,
    ReleaseObject,
    ReportDetour,
    RetireObjects,
    SetBucket,
    UnsetBucket,
)
from grampus.ledger.bucket.queries import (
    find_objects,
    read_detours,
    read_setting,
    retired_before,
)
from tests.support.worlds.runs_book import Book, refused

A, B, C = "a" * 64, "b" * 64, "c" * 64


@pytest.fixture
def book():
    book = Book(Task("a", Shell("x")))
    book.do(SetBucket(0, "s3://one"), RecordObject(0, 1, A, "h/a", 5))
    return book


def trash(book):
    return retired_before(book.queries, 2**62)


def test_referenced_and_recently_used_objects_are_not_retired(book):
    book.submit("r")
    book.start("r")
    book.end(1, output=Value("pickle", None, A, 20_000))
    book.do(RecordObject(0, 1, B, "h/b", 5), RecordObject(0, 1, C, "h/c", 5))
    book.do(RecordObject(9, 1, B, "h/b", 5))
    book.do(RetireObjects(UNUSED_MS, 1, ("h/a", "h/b", "h/c", "h/unrecorded")))
    assert trash(book) == ["h/c", "h/unrecorded"]
    assert set(find_objects(book.queries, [A, B, C])) == {A, B}


def test_a_retired_name_never_holds_a_blob_again(book):
    book.do(RecordObject(1, 1, A, "h/new", 5))
    assert trash(book) == ["h/a"]
    refused(book.do(RecordObject(2, 1, A, "h/a", 5)), "conflict")
    book.do(ReleaseObject(3, 1, "h/a"), ForgetObjects(3, ("h/a", "h/new")))
    assert find_objects(book.queries, [A])[A].name == "h/new"


def test_work_from_before_a_change_of_the_setting_is_refused(book):
    book.do(UnsetBucket(1, False))
    refused(book.do(RecordObject(2, 1, B, "h/b", 5)), "conflict")
    book.do(SetBucket(3, "s3://one"))
    refused(book.do(ReleaseObject(4, 2, "h/a")), "conflict")
    refused(book.do(RetireObjects(UNUSED_MS, 2, ("h/a",))), "conflict")
    assert trash(book) == []


def test_another_bucket_is_refused_until_the_first_holds_nothing(book):
    book.do(UnsetBucket(1, False))
    assert "s3://one still holds" in refused(book.do(SetBucket(2, "s3://two")), "conflict")
    book.do(ReleaseObject(3, 2, "h/a"), SetBucket(4, "s3://two"))
    assert (read_setting(book.queries).url, trash(book)) == ("s3://two", [])


def test_an_abandoned_bucket_is_left_alone(book):
    book.do(RecordObject(1, 1, A, "h/new", 5), UnsetBucket(2, True))
    assert read_setting(book.queries) is None


def test_a_workers_upload_is_unverified_and_replaces_no_object(book):
    def verified():
        return [each.verified for each in find_objects(book.queries, [A, B]).values()]

    refused(book.do(RecordUpload(1, 1, A, "h/other", 5)), "conflict")
    book.do(RecordUpload(1, 1, B, "h/b", 5), RecordUpload(2, 1, B, "h/b", 5))
    refused(book.do(RecordUpload(3, 1, B, "h/other", 5)), "conflict")
    assert (verified(), trash(book)) == ([1, 0], [])
    book.do(RecordObject(4, 1, B, "h/b", 5), RecordUpload(5, 1, B, "h/b", 5))
    assert verified() == [1, 1]
    book.do(ReleaseObject(6, 1, "h/b"))
    refused(book.do(RecordUpload(7, 1, B, "h/b", 5)), "conflict")
    refused(book.do(RecordUpload(7, 2, B, "h/new", 5)), "conflict")


def test_a_detour_lasts_until_it_is_withdrawn_or_old(book):
    book.do(
        *(ReportDetour(at, f"w{at}", "no route") for at in (1, 2, 3)), ReportDetour(4, "w3", "")
    )
    assert read_detours(book.queries, DETOUR_MS + 2) == {"w2": "no route"}
    book.do(ReportDetour(DETOUR_MS + 3, "w4", ""))
    assert read_detours(book.queries, 0) == {}
