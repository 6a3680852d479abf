"""What the files of an export contain, for each kind of table."""

import csv
import datetime
import io
import json
import re
import sys
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path
from types import SimpleNamespace
from typing import NamedTuple

import pytest

from grampus.domain.scalars.column_types import Rows, read_types
from grampus.domain.scalars.database_values import decode_marked, encode_marked
from grampus.domain.values.export import FILE
from grampus.tasks.failure import TaskFailure
from grampus.tasks.sql.column_types import declared_types, find_types
from grampus.tasks.sql.rows import as_objects
from grampus.tasks.tables import export as exporting
from grampus.tasks.values.encoding import encode

pytestmark = pytest.mark.serving
pd, pl, pa = map(pytest.importorskip, ("pandas", "polars", "pyarrow"))
KINDS = {
    "rows": lambda c: [dict(zip(c, row, strict=True)) for row in zip(*c.values(), strict=True)],
    "pandas": pd.DataFrame,
    "polars": pl.DataFrame,
    "arrow": pa.table,
}
each_kind = pytest.mark.parametrize("make", KINDS.values(), ids=KINDS)


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def text_of(value, format="csv"):
    exporting.export(value, format)
    return Path(FILE).read_bytes().decode()


def cells(value, format="csv"):
    return list(csv.reader(io.StringIO(text_of(value, format), newline="")))


def parquet(value):
    from pyarrow.parquet import read_table

    exporting.export(value, "parquet")
    return read_table(FILE).to_pydict()


@each_kind
def test_csv_is_exact_and_parquet_keeps_the_types(make):
    columns = {
        "text": ["=1+1", 'São, "Paulo"\n', "a\rb"],
        "real": [0.1 + 0.2, -1.5, None],
        "money": [Decimal("-12.50"), None, Decimal("0.10")],
        "day": [datetime.date(2026, 1, 2), None, None],
        "tags": [["é", None], [], None],
        "point": [{"x": 1}, {"x": 2}, None],
        "raw": [b"\0\xff", b"a", None],
    }
    assert cells(make(columns)) == [
        list(columns),
        ["=1+1", "0.30000000000000004", "-12.50", "2026-01-02", '["é", null]', '{"x": 1}', "00ff"],
        ['São, "Paulo"\n', "-1.5", "", "", "[]", '{"x": 2}', "61"],
        ["a\rb", "", "0.10", "", "", "", ""],
    ]
    assert parquet(make(columns)) == columns


@each_kind
def test_for_a_spreadsheet_no_text_is_a_formula_and_numbers_stay_numbers(make):
    texts = ["=1+1", "+49 30", "-1+2", "@a", " =a", "\tx", "-7.50", "a;=b", "é"]
    table = make({"=name": texts, "n": [-3] * 9, "d": [Decimal("-0.5")] * 9})
    escaped = [f"'{each}" for each in texts[:6]] + texts[6:]
    lines = text_of(table, "spreadsheet").splitlines()
    assert lines == ['\ufeff"\'=name","n","d"', *(f'"{each}",-3,-0.5' for each in escaped)]


@pytest.mark.parametrize(
    "table",
    [
        pd.DataFrame({"a": pd.Categorical(["=x"])}),
        pd.DataFrame(index=pd.Index(["=x"], name="a")),
        pl.DataFrame({"a": ["=x"]}, {"a": pl.Categorical}),
        pa.table({"a": pa.array(["=x"]).dictionary_encode()}),
    ],
)
def test_categories_and_an_index_are_text_too(table):
    assert (cells(table)[1], cells(table, "spreadsheet")[1]) == (["=x"], ["'=x"])


@each_kind
def test_all_slices_are_written_with_their_progress(make, monkeypatch, capsys):
    monkeypatch.setattr(exporting, "CSV_CELLS", 4)
    monkeypatch.setattr(exporting, "PARQUET_CELLS", 4)
    texts = [None, *"abcdefgh", None]
    assert cells(make({"a": texts})) == [["a"], *([each or ""] for each in texts)]
    assert capsys.readouterr().out == "40%\n80%\n"
    assert parquet(make({"a": texts})) == {"a": texts}


@pytest.mark.parametrize("make", [pd.DataFrame, pl.DataFrame, pa.table])
def test_an_empty_table_keeps_its_columns(make):
    assert (text_of(make({"a": []})), parquet(make({"a": []}))) == ("a\n", {"a": []})
    assert (text_of([]), parquet([])) == ("", {})


NOON = datetime.datetime(2026, 7, 1, 12, tzinfo=datetime.UTC)
SALES = pd.DataFrame({"shop": ["a", "a", "b"], "n": [1, 2, 4]})


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        (SALES.groupby("shop").agg({"n": ["sum", "max"]}), "shop,n_sum,n_max a,3,2 b,4,4"),
        (SALES.groupby("shop").size(), "shop,value a,2 b,1"),
        (SALES.groupby(["shop", "n"]).size()[:1], "shop,n,value a,1,1"),
        (SALES[2:], "index,shop,n 2,b,4"),
        (SALES[:1].set_index("shop", drop=False), "shop,n a,1"),
        (SALES[:1].rename_axis("n"), "n_index,shop,n 0,a,1"),
        (pd.Series([5, 6], [False, True]), "index,value False,5 True,6"),
        (pl.Series([1]), "value 1"),
        (pa.record_batch({"a": [1]}), "a 1"),
    ],
)
def test_an_index_becomes_columns_and_a_series_one(value, expected):
    assert text_of(value).split() == expected.split()
    assert ",".join(parquet(value)) == expected.split()[0]


def test_the_types_of_pandas():
    frame = pd.DataFrame({
        "at": pd.to_datetime(["2026-07-01 12:00:00.000000001", None]).tz_localize("Europe/Lisbon"),
        "big": pd.array([2**62 + 1, None], "Int64"),
        "small": pd.array([0.1, None], "float32"),
        "flag": pd.array([True, None], "boolean"),
        "took": pd.to_timedelta(["1h", None]),
        "mixed": [pd.Series([0.1], dtype="float32").to_numpy(), pd.NA],
    })  # fmt: skip
    assert text_of(frame).splitlines()[1:] == [
        "2026-07-01 12:00:00.000000001+01:00,4611686018427387905,0.1,True,0 days 01:00:00,[0.1]",
        ",,,,,",
    ]


def test_pandas_reads_the_same_types_as_after_to_parquet():
    frame = pd.DataFrame({
        "id": pd.array([1234567890123456789, None], "Int64"),
        "flag": pd.array([True, None], "boolean"),
        "name": pd.array(["a", None], "string"),
        "size": pd.Categorical(["s", "l"], ["s", "l"], ordered=True),
        "at": pd.to_datetime([NOON, None]).tz_convert("Europe/Lisbon"),
        "tags": [["a"], None],
        "money": [Decimal("1.50"), None],
        "nothing": [None, None],
    })  # fmt: skip
    frame.to_parquet("script.parquet")
    exporting.export(frame.set_index("id"), "parquet")
    pd.testing.assert_frame_equal(pd.read_parquet(FILE), pd.read_parquet("script.parquet"))


@dataclass
class Sale:
    shop: str


class Pair(NamedTuple):
    n: float
    shop: str


def test_rows_may_have_different_fields():
    rows = [{"n": 1}, Sale("porto"), Pair(float("nan"), "faro")]
    assert text_of(rows) == "n,shop\n1,\n,porto\n,faro\n"
    assert parquet(rows) == {"n": [1, None, None], "shop": [None, "porto", "faro"]}
    assert text_of([(1, "a"), [2]]) == "0,1\n1,a\n2,\n"


@pytest.mark.parametrize(
    ("value", "format", "cause"),
    [
        ({"a": [1]}, "csv", "its type is dict"),
        ([{"a": 1}, None], "csv", "item 1 of its list is no row, but has the type NoneType"),
        ([SALES], "csv", "type DataFrame. For an element of a `map`"),
        ([[{"a": 1}]], "csv", "type list. For an element of a `map`"),
        ([{"a": 1}, {"a": "x"}], "parquet", "column 'a'.* Download it as CSV"),
        ([[datetime.date.min], [datetime.datetime.max]], "parquet", "mixes dates and times"),
        ([[NOON], [NOON.replace(tzinfo=None)]], "parquet", "with and without a time zone"),
        (pd.DataFrame({"a": [NOON.date(), None, 0]}), "parquet", "mixes dates and times"),
        ([{"a": {}}], "parquet", "can't hold its values"),
        (SALES[["n", "n"]], "parquet", "two columns named 'n'"),
    ],
)
def test_a_refusal_names_its_cause_and_leaves_no_file(value, format, cause):
    with pytest.raises(TaskFailure, match=cause):
        exporting.export(value, format)
    assert not Path(FILE).exists()


def test_a_missing_time_has_no_kind_of_its_own():
    assert parquet([[NOON], [None], [pd.NaT], [pd.Timestamp(NOON)]]) == {
        "0": [NOON, None, None, NOON]
    }


def test_older_pyarrow_makes_no_table_of_a_table(monkeypatch):
    table, make = pa.table({"a": [1]}), pa.table
    monkeypatch.setattr(pa, "table", lambda arrays, names: make(arrays, names=names))
    assert text_of(table) == text_of(table.to_batches()[0]) == "a\n1\n"


def test_only_parquet_needs_pyarrow(monkeypatch):
    monkeypatch.setitem(sys.modules, "pyarrow", None)
    assert text_of([{"a": 1}]) == "a\n1\n"
    assert text_of(pl.DataFrame({"a": [1]})) == "a\n1\n"
    exporting.export(pl.DataFrame({"a": [1]}), "parquet")
    with pytest.raises(TaskFailure, match="add pyarrow to its `requires`"):
        exporting.export([{"a": 1}], "parquet")


def test_a_model_of_pydantic_has_the_columns_of_its_dump():
    from pydantic import BaseModel, Field, computed_field

    class Card(BaseModel):
        owner: str
        number: str = Field(exclude=True)

    class Order(BaseModel, extra="allow"):
        qty: int
        secret: str = Field(exclude=True)
        card: Card

        @computed_field
        def total(self) -> int:
            return 2 * self.qty

    orders = [Order(qty=2, secret="s", card=Card(owner="o", number="4111"), coupon="SPRING")]
    assert cells(orders) == [
        ["qty", "card", "coupon", "total"],
        ["2", '{"owner": "o"}', "SPRING", "4"],
    ]
    assert parquet(orders) == {name: [value] for name, value in orders[0].model_dump().items()}
    assert parquet([{"card": orders[0].card}]) == {"card": [{"owner": "o"}]}


def test_rows_of_other_libraries_are_asked_for_their_fields():
    import msgspec
    import sqlalchemy

    class SparkRow(tuple):
        def asDict(self):
            return {"city": self[0], "n": self[1]}

    with sqlalchemy.create_engine("sqlite://").connect() as connection:
        rows = connection.execute(sqlalchemy.text("SELECT 'Oslo' city, 3 n")).all()
    struct = msgspec.defstruct("Place", ["city", "n"])
    for value in (rows, [SparkRow(("Oslo", 3))], [struct("Oslo", 3)]):
        assert text_of(value) == "city,n\nOslo,3\n"
        assert parquet(value) == {"city": ["Oslo"], "n": [3]}


@pytest.mark.parametrize("last", ["2026-07-02", "2026-07-02 08:30", "2026-07-02 08:30:00.25"])
@pytest.mark.parametrize("zone", [None, "Europe/Lisbon"])
def test_a_column_of_times_has_one_format_in_all_slices(monkeypatch, last, zone):
    times = pd.Series(pd.to_datetime(["2026-07-01", None, last], format="ISO8601"))
    frame = pd.DataFrame({"at": times.dt.tz_localize(zone), "n": 1})
    monkeypatch.setattr(exporting, "CSV_CELLS", 2)
    written = pd.read_csv(io.StringIO(text_of(frame)))["at"]
    assert written.dropna().str.len().nunique() == 1
    assert pd.to_datetime(written).dropna().tolist() == frame["at"].dropna().tolist()


def test_periods_and_intervals_mean_the_same_to_every_reader():
    months = pd.DataFrame(
        {"month": pd.period_range("2026-01", periods=2, freq="M").insert(2, None)}
    )
    assert parquet(months) == {"month": ["2026-01", "2026-02", None]}
    spans = pa.table({"span": pa.array([(1, 2, 3), None], pa.month_day_nano_interval())})
    assert cells(spans)[1:] == [['{"months": 1, "days": 2, "nanoseconds": 3}'], [""]]


@pytest.mark.parametrize("nest", [lambda x: {"at": x}, lambda x: [x], lambda x: {"a": [{"at": x}]}])
def test_parquet_drops_no_time_of_day_inside_a_cell(nest):
    assert parquet([{"a": nest(NOON)}, {"a": None}]) == {"a": [nest(NOON), None]}
    with pytest.raises(TaskFailure, match="mixes dates and times"):
        parquet([{"a": nest(NOON.date())}, {"a": None}, {"a": nest(NOON)}])


def test_the_rows_of_a_database_get_their_types_back():
    columns = {
        "money": [Decimal("9.50"), Decimal("120.00")],
        "raw": [b"\0\xff", None],
        "real": [1.5, float("inf")],
        "text": ["9.50", "AP8="],
        "many": [[Decimal("0.1")], []],
    }
    rows = as_objects(list(columns), zip(*columns.values(), strict=True), "postgresql")
    stored = decode_marked(encode_marked(rows))
    assert parquet(stored) == columns
    assert cells(stored)[1][:4] == ["9.50", "00ff", "1.5", "9.50"]


def stored(rows, columns, dialect="duckdb"):
    """Returns what an export gets for a query. `columns` has the driver's type for each name."""
    cursor = SimpleNamespace(description=list(columns.items()))
    types = find_types(list(columns), rows, declared_types(cursor, dialect))
    objects = as_objects(list(columns), rows, dialect)
    _, data = encode(Rows(objects, types))
    assert json.loads(data) == objects
    return Rows(decode_marked(data), read_types(data))


def test_dates_and_times_of_a_query_keep_their_types():
    noon = datetime.datetime(2026, 1, 2, 12, 0, 0, 5)
    columns = {
        "day": [noon.date(), None],
        "at": [None, noon],
        "instant": [noon.replace(tzinfo=datetime.timezone(datetime.timedelta(hours=2))), None],
        "clock": [noon.time(), datetime.time()],
        "text": ["2026-01-02", "2026-01-03"],
        "money": [Decimal("9.50"), None],
        "endless": [noon.date(), "infinity"],
        "zoned": [datetime.time(12, tzinfo=datetime.UTC), None],
    }
    rows = stored(list(zip(*columns.values(), strict=True)), dict.fromkeys(columns))
    as_text = {"endless": ["2026-01-02", "infinity"], "zoned": ["12:00:00+00:00", None]}
    assert parquet(rows) == columns | as_text


@pytest.mark.parametrize("rows", [[], [(None,) * 11]], ids=["no rows", "only nulls"])
def test_columns_without_values_keep_their_names_and_types(rows):
    from pyarrow.parquet import read_schema

    kinds = {
        "VARCHAR": "string", "BOOLEAN": "bool", "INTEGER": "int64", "DOUBLE": "double",
        "BLOB": "binary", "DECIMAL(9,2)": "decimal128(9, 2)", "DATE": "date32[day]",
        "TIME": "time64[us]", "TIMESTAMP": "timestamp[us]", "UUID": "string",
        "TIMESTAMP WITH TIME ZONE": "timestamp[us, tz=UTC]",
    }  # fmt: skip
    columns = {f"é {kind}": kind for kind in kinds}
    assert cells(stored(rows, columns))[0] == list(columns)
    exporting.export(stored(rows, columns), "parquet")
    assert [str(each) for each in read_schema(FILE).types] == list(kinds.values())


def test_the_types_of_duckdb_and_values_at_their_ends():
    from pyarrow.parquet import read_table

    def nested(id, **children):
        return SimpleNamespace(id=id, children=list(children.items()))

    price = nested("struct", prices=nested("list", child="DECIMAL(4,1)"))
    kinds = {"id": "UBIGINT", "sum": "HUGEINT", "price": price, "doc": "JSON", "until": "DATE"}
    row = (2**64 - 1, 10**30, {"prices": [Decimal("1.5"), None]}, "{}", "infinity")
    exporting.export(stored([row], kinds), "parquet")
    table = read_table(FILE)
    assert table["until"].cast("int32").to_pylist() == [2**31 - 1]
    assert tuple(table.drop(["until"]).to_pylist()[0].values()) == row[:-1]
    assert table["price"].type == pa.struct({"prices": pa.list_(pa.decimal128(4, 1))})


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        ("DECIMAL", Decimal("1e20")),
        ("DECIMAL", Decimal("1.5e-18")),
        ("DECIMAL", Decimal("NaN")),
        ("INTERVAL", "1 mon"),
        ("DATE", "0000-00-00"),
    ],
)
def test_a_value_that_its_declared_type_cant_hold_is_refused(kind, value):
    with pytest.raises(TaskFailure, match=f"'x' has the value {re.escape(str(value))},.* Cast"):
        parquet(stored([(None,), (value,)], {"x": kind}))


def test_csv_has_the_nan_and_the_times_of_a_query():
    row = (float("nan"), datetime.datetime(2026, 1, 2, 12), "2026-01-02T12", Decimal("9.50"))
    kinds = {"a": "DOUBLE", "b": "TIMESTAMP", "c": "VARCHAR", "d": "DECIMAL(4,2)"}
    assert cells(stored([row], kinds))[1] == ["NaN", "2026-01-02 12:00:00", "2026-01-02T12", "9.50"]


@pytest.mark.parametrize("data", [b"[]", b"[1 ]", b"[1\t \t  ]", b'"a"', b'[{"a":1}] ', b"[\t\t]"])
def test_other_white_space_names_no_types(data):
    assert read_types(data) == {}
