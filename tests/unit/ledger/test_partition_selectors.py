"""How tasks name partitions: in files, in Python, and once their templates are rendered."""

import datetime

import msgspec
import pytest

from grampus.domain.datasets.options import override, uses_of
from grampus.domain.datasets.selectors import (
    NO_PARTITION,
    SelectorError,
    render_elements,
    render_selectors,
)
from grampus.domain.flow.conditions import Scope
from grampus.domain.flow.partitions import name_partitions
from grampus.domain.graph import canonical, read_by_servers
from grampus.domain.validation.datasets import mapped_writer_hints
from grampus.domain.workflow import DatasetRead, DatasetWrite, Shell, Task, Workflow
from grampus.errors import InvalidInput
from grampus.ledger.runs.previous_release.worker_needs import needed_for_task
from grampus.sdk.loading.load import to_yaml
from tests.unit.sdk.test_dataset_options import loaded, one_task


def reading(*partitions, **options):
    return Task("t", Shell("true"), reads={"s": DatasetRead("in", False, partitions, **options)})


def writing(*partitions, **options):
    return Task("t", Shell("true"), writes={"s": DatasetWrite("out", partitions)}, **options)


@pytest.mark.parametrize(
    ("fields", "key", "partitions"),
    [
        ("reads: {s/d=1: in, s/d=2*: ./in}", "s", ("d=1", "d=2*")),
        ("reads: {s/d=1@latest: in, s@latest/d=2: in}", "s@latest", ("d=1", "d=2")),
        ("reads: {s: {folder: in, partitions: [01, 2027-01-05]}}", "s", ("01", "2027-01-05")),
        ("writes: {s: {folder: in, partitions: '{{ tick.date }}'}}", "s", ("{{ tick.date }}",)),
        ("writes: {s/*: {folder: in, replace: true}}", "s", ("*",)),
        ("writes: {s/*/: in}", "s", ("*",)),
        ("writes: {s: {folder: in, replace: true}}", "s", ()),
    ],
)
def test_keys_become_entries_that_need_a_new_worker(tmp_path, fields, key, partitions):
    found = one_task(tmp_path, fields)
    (task,) = found.tasks
    assert {k: x.partitions for k, x in (task.reads | task.writes).items()} == {key: partitions}
    assert needed_for_task(task) == 13
    assert loaded(tmp_path, to_yaml(found)) == found


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ("reads: {s/: in}", "empty name"),
        ("reads: {s/d=: in}", "empty value"),
        ("reads: {'s/../{{ tick.date }}': in}", "leads outside"),
        ("reads: {s/%2E%2E: in}", "leads outside"),
        ("reads: {s/a: in, s/b: other}", "one folder"),
        ("reads: {s/a: in, s: in}", "one folder"),
        ("reads: {s/a: {folder: in, partitions: [b]}}", "one folder"),
        ("reads: {s: {folder: in, partitions: []}}", "one or more"),
        ("reads: {s: {folder: in, replace: true}}", "`allow_missing`"),
        ("reads: {'s/{{ item }}': in}", "give the task a `map`"),
        ("reads: {'s/{{ secrets.x }}': in}", "cannot be used here"),
        ("reads: {'s/{{ params.day }}': in}", "day"),
        ("reads: {'s/{{ tasks.b.output }}': in}", "unknown task"),
        ("reads: {'s/d={tick.date}': in}", "braces"),
        ("reads: {'s/{{ tick.date | trailing(\"2w\") }}': in}", "for each day"),
        ("reads: {'s/{{ tick.date | trailing(7) }}': in}", "such as '7d'"),
        ("reads: {'s/{{ tick.date | through }}': in}", "missing a required argument"),
        ("reads: {'s/{% if true %}a{% endif %}': in}", "insert a list"),
        ("writes: {'s/y={{ tick.year }}/d=1*': out}", "is a pattern"),
        ("writes: {s/*: out, s/a: out}", "is a pattern"),
        ("writes: {s/_tmp: out}", "hidden"),
        ("writes: {s/c=a b: out, s/c=a%20b: out}", "named twice"),
        ("writes: {s/a: out, s/b/c: out}", "differ in depth"),
        ("map: [1, 2], writes: {s/a: out}", "use `item`"),
        ("python: 'os:getcwd', map: [1], batch: 5, reads: {'s/{{ item }}': in}", "remove `batch`"),
    ],
)
def test_mistakes_are_refused_at_once(tmp_path, fields, text):
    with pytest.raises(InvalidInput) as caught:
        one_task(tmp_path, fields)
    assert text in str(caught.value)


def test_an_output_in_a_key_becomes_a_dependency_also_without_a_loader():
    reader = Task("b", Shell("true"), reads={"s/d={{ tasks.a.output }}": "in"})
    found = canonical(Workflow("w", (Task("a", Shell("true")), reader)))
    assert found.tasks[1].after == ("a",)
    assert "a" in read_by_servers(found)


def test_a_written_partition_leaves_the_inherited_reads():
    merged = override({"reads": {"s/a": "in", "t": "t"}}, {"writes": {"s/b": "in"}})
    assert merged["reads"] == {"t": "t"}


def in_format_3(tmp_path, fields, defaults=""):
    text = f"workflow: w\ndefaults: {{{defaults}}}\ntasks:\n  a: {{shell: x, {fields}}}"
    return loaded(tmp_path, text).tasks[0]


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ("reads: {s: in}, writes: {s/b: out}", "name the partitions that it needs"),
        ("reads: {s/*: in}, writes: {s/b: out}", "or read s@latest"),
        ("reads: {s: in}, writes: {s/b@latest: out}", "or read s@latest"),
        ("reads: {s/a: in}, writes: {s: out}", "name those in `writes` too"),
        ("reads: {s/a: in}, writes: {s/*: out}", "name those in `writes` too"),
    ],
)
def test_a_task_that_reads_and_writes_a_table_names_partitions(tmp_path, fields, text):
    with pytest.raises(InvalidInput) as caught:
        in_format_3(tmp_path, fields)
    assert text in str(caught.value)


@pytest.mark.parametrize(
    ("reads", "folder"),
    [
        ("""{"s/d={{ tick.date | shift('-1d') }}": {folder: @, allow_missing: true}}""", "out"),
        ("{s/a: {folder: @/x, read_only: true}, s/b: {folder: @/x, read_only: true}}", "out"),
        ("{s@latest: @}", "before"),
    ],
)
def test_the_refusal_of_one_folder_shows_the_line_to_write(tmp_path, reads, folder):
    reads, writes = reads.replace(": @", f": {folder}"), f"writes: {{s/c: {folder}}}"
    with pytest.raises(InvalidInput) as caught:
        in_format_3(tmp_path, f"reads: {reads}, {writes}")
    advised = in_format_3(tmp_path, f"{str(caught.value).split('`')[1]}, {writes}")
    read, asked = (next(uses_of(x)) for x in (advised, in_format_3(tmp_path, f"reads: {reads}")))
    assert read._replace(folder=asked.folder, is_also_written=False) == asked
    assert ("s@latest" in advised.reads) == ("@latest" in reads)


def test_in_format_3_only_the_same_folder_leaves_the_inherited_option(tmp_path):
    assert in_format_3(tmp_path, "writes: {s/b: out}", "reads: {s/a: in}").reads
    assert not in_format_3(tmp_path, "writes: {s/b: {folder: ./in}}", "reads: {s/a: in}").reads
    source = """
    from grampus import task, workflow

    @task(reads={"s/a": "in"})
    def step(): ...

    early = step.options(writes={"s/b": "out"})

    @workflow
    def w():
        early()
        step.options(writes={"s/c": "out"})()
    """
    (tmp_path / "grampus.yaml").write_text("project: p\nformat: 3\nworkflows: [.]")
    assert all(x.reads and x.writes for x in loaded(tmp_path, source, "reads_and_writes.py").tasks)


def test_elements_that_read_what_others_write_have_to_take_turns(tmp_path):
    fields = "map: [1], reads: {'s/d={{ item - 1 }}': in}, writes: {'s/d={{ item }}/x': out}"
    task = in_format_3(tmp_path, fields)
    assert next(render_elements(task, {}, [2])) == {"s@read": ("d=1",), "s": ("d=2/x",)}
    assert len(list(render_elements(task, {}, [2, 4]))) == 2
    with pytest.raises(SelectorError, match="element 1 reads d=2/x, which element 0 writes"):
        list(render_elements(task, {}, [2, 3]))
    assert list(render_elements(in_format_3(tmp_path, f"{fields}, max_parallel: 1"), {}, [2, 3]))


def test_python_takes_placeholders_in_names(tmp_path):
    source = """
    from grampus import task, workflow

    @task
    def step(): ...

    @workflow
    def w(city: str):
        reads = {"raw": {"folder": "in", "partitions": step()}}
        step.options(name="b", reads=reads, writes={f"s/city={city.lower()}/n=1": "out"})()
    """
    task = loaded(tmp_path, source, "named_partitions.py").tasks[-1]
    assert task.after == ("step", "b_writes")
    outputs = {"step": {"output": ["a/b", "c/*"]}, "b_writes": {"output": "x/y"}}
    rendered = render_selectors(task, {"tasks": outputs})
    assert rendered == {"raw": ("a/b", "c/*"), "s": ("city=x%2Fy/n=1",)}


def test_only_a_map_of_whole_writers_gets_a_hint():
    (hint,) = mapped_writer_hints(Workflow("w", (writing("*", map=[1]),)))
    assert "s/part={{ item }}" in hint.message
    assert not list(mapped_writer_hints(Workflow("w", (writing("{{ item }}", map=[1]),))))


@pytest.mark.parametrize(
    ("template", "item", "names"),
    [
        ("c={{ item }}", "a/../*%20", ["c=a%2F..%2F%2A%2520"]),
        ("c={{ item | upper }}-*", "a/b", ["c=A%2FB-*"]),
        ("c={{ item | raw }}", "a*", ["c=a*"]),
        ("c={{ item }} {{ item }}", 0, ["c=0 0"]),
        ("{{ item }}", ["y=1/c=a%20b/", "y=1/c=a b"], ["y=1/c=a b"]),
        ("d={{ item }}", datetime.date(2027, 1, 5), ["d=2027-01-05"]),
        ("{{ item }}/{{ item }}", [1, 2], ["1/1", "1/2", "2/1", "2/2"]),
        ("{{ item | trailing('1mo', 'd') | length }}", "2024-03-01", ["29"]),
        ("d={{ item | trailing('2d') }}", "2024-03-01", ["d=2024-02-29", "d=2024-03-01"]),
        (
            "d={{ item | floor('mo') | through(item) }}",
            "2024-03-02",
            ["d=2024-03-01", "d=2024-03-02"],
        ),
        ("{{ item | through('2024-03-01') | length }}", datetime.date(2024, 2, 28), ["3"]),
        ("d={{ item | through(item) }}", "2024-03-01T23:30:00-08:00", ["d=2024-03-01"]),
        ("{{ item | through('2024-02-29') | length }}", "2024-03-01", ["0"]),
        ("{{ item | through('2027-05-18') | length }}", "2000-01-01", ["10000"]),
        (
            "{{ item | trailing('2mo', 'mo') | map('strftime', 'y=%Y/m=%m') }}",
            "2027-01-31",
            ["y=2026/m=12", "y=2027/m=01"],
        ),
    ],
)
def test_rendering(template, item, names):
    assert render_selectors(reading(template), {"item": item}) == {"s": tuple(names)}


@pytest.mark.parametrize(
    ("template", "items", "text"),
    [
        ("d={{ item }}", [1, ""], "element 1: writes.s: .* empty value"),
        ("d=x{{ item }}", [None], "empty value"),
        ("d={{ item }}", [[]], "list of partitions is empty"),
        ("d={{ item }}", [{"a": 1}], "inserts a dict"),
        ("d={{ item.day }}", [{}], "has no `day`"),
        ("d={{ item | through('2027-05-19') }}", ["2000-01-01"], "at most 10000 days"),
        ("d={{ item | through(7) }}", ["2000-01-01"], "not a date"),
        ("{{ item }}", ["../x"], "leads outside"),
        ("{{ item }}", ["/x"], "leads outside"),
        ("{{ item }}", ["*"], "is a pattern"),
        ("d={{ item }}", [[1, "1"]], "named twice"),
        ("d={{ item }}", [[1, 2], 3, "2"], "elements 0 and 2 both write d=2"),
        ("{{ item }}", ["a", "b/c"], "differ in depth"),
        ("{{ range(99) }}/{{ range(item) }}", [99], "more than 2,000"),
        ("{{ range(200) }}{{ item }}", ["x" * 400], "48 KiB"),
        ("{{ item }}-{{ range(2000) }}", range(6), "10,000 partitions"),
    ],
)
def test_bad_names_fail_a_map(template, items, text):
    with pytest.raises(SelectorError, match=text):
        list(render_elements(writing(template), {}, items))


def test_an_empty_list_never_means_the_whole_dataset():
    assert render_selectors(reading("{{ [] }}", allow_missing=True), {}) == {"s": (NO_PARTITION,)}


def test_five_years_of_days_fit_and_elements_share_them():
    reads = reading("day={{ tick.date | trailing('1827d') }}").reads
    task = writing("n={{ item }}", map=[1, 2], reads={"r": reads["s"]})
    named = name_partitions(task, Scope("r", "w", 1, {}, 0, "UTC", {}, {}))
    shared, *own = map(msgspec.json.decode, named.rows)
    assert (len(shared["r"]), own) == (1827, [{"s": ["n=1"]}, {"s": ["n=2"]}])
