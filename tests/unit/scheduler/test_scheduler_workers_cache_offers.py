"""What is in the key of a cached result, and which entries the leader offers for it."""

import msgspec
import pytest
from msgspec.structs import replace

from grampus.domain.cache.entries import CachedResult, CacheUse
from grampus.domain.run import AttemptState, Value
from grampus.domain.workflow import Python, Resources, Retry, Shell, Sleep, Task, Workflow
from grampus.ledger.outputs.commands import ReleaseOutputs
from grampus.ledger.run_warnings.commands import AnnotateAttempt
from grampus.ledger.runs.commands import ApplyWorkflow, RetryRun, SubmitTrial, pack_definition
from grampus.protocol import Invocation
from grampus.scheduler.workers.cache_offers import make_offer
from grampus.scheduler.workers.later_uses import has_later_readers
from tests.support.worlds.family import begun
from tests.support.worlds.runs_book import Book

HOUR, DAY = 3_600_000, 86_400_000
TASK = Task("a", Shell("true"), cache=True)
ONE, TWO = Value("json", b"1", None, 1), Value("json", b"2", None, 1)
LARGE = Value("pickle", None, "a" * 64, 20_000)
PARAMS = b'{"day":1,"size":1}'
NOTHING = CachedResult()


def invocation(task=TASK, **fields):
    spec = msgspec.json.encode(task)
    return replace(Invocation("r", "w", 1, "a", 1, 1, spec, PARAMS, DAY, "UTC", None, {}), **fields)


@pytest.fixture(scope="module")
def key():
    db = Book().queries.database
    return lambda task=TASK, salt=b"s", **fields: (
        make_offer(db, invocation(task, **fields), False, salt, 0).key
    )


def changed(before, after):
    return [name for name in before | after if before.get(name) != after.get(name)]


@pytest.mark.parametrize(
    ("field", "before", "after", "part"),
    [
        ("inputs", {"up": ONE}, {"up": TWO}, "the result of up"),
        ("inputs", {"up": LARGE}, {"up": replace(LARGE, blob="b" * 64)}, "the result of up"),
        ("inputs", {"up": ONE}, {"up": replace(ONE, encoding="pickle")}, "the result of up"),
        ("inputs", {"up": ONE}, {}, "the result of up"),
        ("inputs", {"map.item": ONE}, {"map.item": TWO}, "its item"),
        ("files", {"up": "a" * 64}, {"up": "b" * 64}, "the files of up"),
        ("files", {"fit.3": ""}, {"fit.3": "b" * 64}, "the files of fit.3"),
        ("states", {"up": "FAILED"}, {"up": "SKIPPED"}, "the state of up"),
        ("secrets", {"secrets.key": "old"}, {"secrets.key": "new"}, "secrets.key"),
        ("outlined", False, True, "the use of its result in `when` or `map`"),
    ],
)
def test_everything_that_an_attempt_is_given_is_in_the_key(key, field, before, after, part):
    assert changed(key(**{field: before}), key(**{field: after})) == [part]


def test_the_arguments_of_a_call_are_in_the_key(key):
    called = replace(TASK, dynamic="called")
    before, after = (key(called, inputs={"0": value}) for value in (ONE, TWO))
    assert changed(before, after) == ["its arguments"]


@pytest.mark.parametrize(
    ("template", "counts", "does_not_count"),
    [
        ("{{ params.day }}", {"params": b'{"day":2,"size":1}'}, {"params": b'{"day":1,"size":2}'}),
        ("{{ params['day'] }}", {"params": b'{"day":2,"size":1}'}, {"tick": 0}),
        ("{{ params.items() | list }}", {"params": b'{"day":1,"size":2}'}, {"run": "other"}),
        ("{% if params.day %}x{% endif %}", {"params": b'{"day":0,"size":1}'}, {"tick": 0}),
        ("{{ tick.date }}", {"tick": 2 * DAY}, {"tick": DAY + HOUR}),
        ("{{ tick.date }}", {"tz": "America/New_York"}, {"tz": "Europe/Berlin"}),
        ("{{ tick.start.date }}", {"tick_start": 0}, {"params": b"{}", "tick_covered": 0}),
        ("{{ tick.covered.date }}", {"tick_covered": 0}, {"params": b"{}"}),
        ("{{ tick }}", {"tick": DAY + 1}, {"version": 2}),
        ("{{ run.id }}", {"run": "other"}, {"version": 2}),
        ("{{ run.version }}", {"version": 2}, {"run": "other"}),
    ],
)
@pytest.mark.parametrize(
    "where",
    [
        lambda text: {"action": Shell(text)},
        lambda text: {"action": Python("jobs:load", {"options": {"days": [text]}})},
        lambda text: {"env": {"DAY": text}},
        lambda text: {"cwd": text},
    ],
    ids=["shell", "args", "env", "cwd"],
)
def test_a_value_counts_if_a_template_uses_it(key, where, template, counts, does_not_count):
    task = replace(TASK, **where(template))
    assert key(task, **counts) != key(task) == key(task, **does_not_count)


def test_the_whole_tick_counts_if_the_leader_does_not_know_the_time_zone(key):
    task = replace(TASK, action=Shell("{{ tick.date }}"))
    assert key(task, tz="Mars/Olympus") != key(task, tz="Mars/Olympus", tick=DAY + 1)


def test_an_attempt_of_another_run_has_the_same_key(key):
    other = {"run": "other", "version": 2, "attempt": 2, "fencing_token": 9, "tick": 0}
    assert key(**other, params=b"{}", bundle="b" * 64) == key()


def test_the_key_does_not_reveal_equal_secrets_to_another_workflow(key):
    one, other = (key(salt=salt, secrets={"secrets.key": "x"}) for salt in (b"1", b"2"))
    assert one["secrets.key"] != other["secrets.key"]


def test_a_new_field_of_an_invocation_is_considered_for_the_key():
    in_key = (
        "member_files spec params tick tick_start tz inputs files states secrets outlined datasets"
    )
    in_key += " tick_covered"
    # These count only if the task uses them. The worker checks that.
    in_record = "run workflow version task attempt fencing_token bundle gpus"
    in_record += " result_is_read files_are_read pins later_uses"
    # These belong to tasks that can't be cached, or have no effect on a result.
    neither = "endpoint model api refusal seen memory members rank checkpoints holds_leftovers home"
    neither += " checkpoint_origin earlier_files lost_attempts cache passes_exception splits_files"
    neither += " file_warnings team bucket hide_data hides_secrets dataset_format dataset_warnings"
    neither += " file_dates is_last_step"
    neither += " splits_columns worker_paths unused_1 unused_2 has_mlflow has_later_readers"
    assert set(Invocation.__struct_fields__) == set(f"{in_key} {in_record} {neither}".split())


@pytest.mark.parametrize(
    "option",
    [
        {"name": "b"}, {"action": Shell("false")}, {"env": {"A": "1"}}, {"cwd": "sub"},
        {"group": "gpu"}, {"slots": 2}, {"python": "python3.12"},
        {"resources": Resources(gpu=1)}, {"secrets": ("key",)}, {"connections": ("db",)},
        {"files": ("*.csv",)}, {"image": "debian"}, {"mounts": ("/data",)},
        {"labels": {"zone": ("a",)}}, {"spark": "local"}, {"cache": HOUR},
    ],
    ids=lambda option: next(iter(option)),
)  # fmt: skip
def test_options_that_can_change_a_result_are_in_the_key(key, option):
    assert changed(key(), key(replace(TASK, **option))) == ["its definition"]


def test_options_that_cannot_change_a_result_are_not(key):
    task = replace(TASK, cache=HOUR)
    other = replace(
        task, after=("up",), retry=Retry(max=3), timeout=1, lease=60_000, priority=1, max_lost=9,
        grace=1, description="new", cache=DAY,
    )  # fmt: skip
    assert key(other) == key(task)


@pytest.mark.parametrize(
    ("before", "after", "part"),
    [
        ("duckdb==1.3", "duckdb==1.4", ["the package duckdb"]),
        ("./a.whl#sha256=1", "./a.whl#sha256=2", ["its requirements"]),
        ("./uv.lock[a]#sha256=1", "./uv.lock[b]#sha256=1", ["its requirements"]),
        ("./uv.lock#sha256=1", "./uv.lock#sha256=2", []),
        ("./.#sha256=1", "./.#sha256=2", []),
    ],
)
def test_requirements_count_without_the_digest_of_the_project(key, before, after, part):
    many = [f"package{n}" for n in range(50)]
    keys = [key(replace(TASK, requires=(line, *many))) for line in (before, after)]
    assert changed(*keys)[:1] == part
    keys = [key(replace(TASK, requires=(*many, line))) for line in (before, after)]
    assert changed(*keys) == ["its requirements"] * len(part)


def test_the_line_of_an_expression_is_not_in_the_key(key):
    def key_for(place, data):
        tree = ["at", place, ["len", ["at", place, ["value", data]]]]
        return key(replace(TASK, action=Python("jobs:a", {"k": tree}, computed=("k",))))

    assert key_for("jobs.py:1", "a") == key_for("jobs.py:2", "a")
    assert key_for("jobs.py:1", ["at", "noon", 1]) != key_for("jobs.py:1", ["at", "night", 1])


def test_a_run_is_not_offered_its_own_results():
    cache = Cache()
    cache.compute("r1")
    assert (cache.offered(run="r1"), cache.offered(run="r2")) == ([], ["r1"])


class Cache(Book):
    """Its attempts start at 10 ms."""

    def __init__(self, *tasks):
        self.tasks = tasks or (TASK,)
        super().__init__(*self.tasks)

    def offer(self, index=0, is_trial=False, now=100, **fields):
        given = invocation(self.tasks[index], **fields)
        return make_offer(self.queries.database, given, is_trial, b"s", now)

    def offered(self, **options):
        return [entry.run for entry in self.offer(**options).entries]

    def finish(self, run, result=NOTHING, index=0, record="", source="", attempt=1, **end):
        (n,) = self.start(run, index, attempt)
        use = CacheUse(self.offer(index).key, "why", record or run, source)
        self.do(AnnotateAttempt(11, self.session, n, (), "", use, result))
        self.end(n, output=result and result.output, **end)

    def compute(self, run, result=NOTHING, request="x", **options):
        self.submit(run, request=request)
        self.finish(run, result, **options)

    def submit_trial(self, run, request="x"):
        packed = pack_definition(Workflow("w", self.tasks).content())
        self.do(SubmitTrial(1, run, "w", 9, packed, b"{}", request, 0, 1))


def test_entries_are_offered_newest_first_and_only_for_their_key_and_workflow():
    cache = Cache()
    assert cache.offer().reason == "it had no cached result"
    cache.compute("r1")
    cache.compute("r2")
    assert cache.offered() == ["r2", "r1"]
    other = cache.offer(files={"up": "a" * 64})
    assert (other.entries, other.reason) == ((), "the files of up changed")
    cache.do(ApplyWorkflow(0, "v", pack_definition(Workflow("v", cache.tasks).content())))
    assert cache.offered(workflow="v") == []


def test_an_entry_with_an_age_limit_is_offered_only_within_it():
    cache = Cache(replace(TASK, cache=HOUR))
    cache.compute("r1")
    assert cache.offer().expires
    ages = -1, 0, HOUR - 1, HOUR
    assert [cache.offered(now=10 + age) for age in ages] == [[], ["r1"], ["r1"], []]
    assert cache.offer(now=DAY).reason == "its cached result was older than 1h"


def test_an_entry_without_an_age_limit_never_expires():
    cache = Cache()
    cache.compute("r1")
    assert not cache.offer().expires
    assert cache.offered(now=3650 * DAY) == ["r1"]


def test_a_fresh_run_is_offered_nothing_and_drops_earlier_entries_even_if_it_fails():
    cache = Cache()
    cache.compute("r1")
    cache.submit("fresh", request="fresh:x")
    assert cache.offered(run="fresh") == []
    assert cache.offered() == ["r1"]
    cache.finish("fresh", None, state=AttemptState.FAILED)
    assert cache.offered() == []


def test_a_retry_is_offered_nothing():
    cache = Cache()
    cache.compute("r1")
    assert cache.offered() == ["r1"]
    cache.do(RetryRun(30, "r1", "a", "ann"))
    assert cache.offer(run="r1").reason == "the run was retried"
    assert cache.offered(run="r1") == []


def test_a_trial_uses_published_results_but_neither_adds_nor_drops_any():
    cache = Cache()
    cache.compute("r1")
    cache.submit_trial("trial", "fresh:x")
    cache.finish("trial")
    assert cache.offered(is_trial=True) == ["trial", "r1"]
    assert cache.offered() == ["r1"]


def test_a_hit_takes_over_only_its_own_entry_and_does_not_make_it_younger():
    cache = Cache()
    cache.compute("r1")
    cache.compute("r2")
    cache.compute("hit", None, record="r1", source="r1")
    rows = cache.queries.database.query("SELECT source, run FROM cache_entry")
    assert dict(rows) == {"r1": "hit", "r2": "r2"}
    assert cache.offered() == ["r2", "r1"]


def test_a_result_whose_blob_no_run_has_is_not_offered():
    cache = Cache()
    cache.compute("r1", CachedResult(LARGE))
    cache.compute("r2", CachedResult(ONE))
    assert cache.offered() == ["r2", "r1"]
    cache.queries.database.execute("DELETE FROM output")
    assert cache.offered() == ["r2"]


def test_keep_ends_the_entries_of_its_own_task():
    cache = Cache(replace(TASK, keep=1), replace(TASK, name="ab"))
    cache.compute("r1")
    cache.finish("r1", index=1)
    cache.do(ReleaseOutputs(100))
    assert (cache.offered(index=0), cache.offered(index=1)) == ([], ["r1"])


def test_the_oldest_entries_are_left_out_of_an_offer_that_is_too_large():
    cache, result = Cache(), CachedResult(warnings=("x" * 400,) * 10)
    for run in ("r1", "r2"):
        cache.compute(run, result)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("grampus.scheduler.workers.cache_offers._MAX_OFFER_BYTES", 6_000)
        assert cache.offered() == ["r2"]


@pytest.mark.parametrize("request_", ["x", "fresh:x"])
def test_a_sub_run_is_as_fresh_as_its_parent(request_):
    family = begun()
    db = family.ledger.database
    db.execute("UPDATE run SET request = ? WHERE id = 'top'", (request_,))
    offer = make_offer(db, invocation(run=family.child()), False, b"s", 0)
    assert ("--fresh" in offer.reason) == (request_ != "x")


def test_later_readers_are_declared_later_or_wait_for_a_task():
    def found(*tasks):
        workflow = Workflow("w", tasks, bundle="b")
        return [has_later_readers(workflow, task) for task in tasks]

    a, b, rest = Task("a", Shell("x")), Task("b", Shell("x")), Task("rest", Sleep(1))
    assert found(a, b, rest) == [True, False, False]
    assert found(Task("b", Shell("x"), ("a",)), a) == [True, True]
