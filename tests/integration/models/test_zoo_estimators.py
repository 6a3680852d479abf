"""Models of scikit-learn, LightGBM and XGBoost answer by every way in what they answer themselves,
or refuse the input and say what to do."""

# ruff: noqa: E402
from __future__ import annotations

import json
from decimal import Decimal

import pytest

pytestmark = pytest.mark.serving
pytest.importorskip("sklearn")
lightgbm, xgboost = pytest.importorskip("lightgbm"), pytest.importorskip("xgboost")

import numpy as np
import pandas as pd
from sklearn.compose import make_column_selector, make_column_transformer
from sklearn.ensemble import HistGradientBoostingRegressor, VotingRegressor
from sklearn.feature_extraction import DictVectorizer
from sklearn.feature_extraction.text import CountVectorizer, TfidfVectorizer
from sklearn.impute import SimpleImputer
from sklearn.linear_model import LinearRegression, LogisticRegression, Ridge
from sklearn.model_selection import GridSearchCV
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import FunctionTransformer, OneHotEncoder, OrdinalEncoder, StandardScaler
from sklearn.tree import DecisionTreeClassifier

from grampus.domain.column_types import describe_guess
from grampus.errors import InvalidInput
from grampus.sdk.models.prepare import prepare
from grampus.tasks.failure import TaskFailure
from grampus.tasks.models.opening import open_model, read_folder
from tests.support.zoo.comparison import check, compare
from tests.support.zoo.flats import FLATS, RENT, columns, own, saved
from tests.support.zoo.served import add, in_process
from tests.support.zoo.ways import WAYS, Refused, post

LGB = {"verbose": -1, "min_data_in_leaf": 1, "min_data_in_bin": 1, "min_data_per_group": 1}
LGB |= {"cat_smooth": 0, "n_jobs": 1}
XGB = {"n_estimators": 3, "n_jobs": 1, "enable_categorical": True, "min_child_weight": 0}
#: `/invocations` reads CSV only in types that the model records.
NO_CSV = {"refused": {"csv": "send JSON"}}
UNTYPED = {"refused": {"csv": "send JSON", "score_csv": "--example"}}


def hot():
    return OneHotEncoder(handle_unknown="ignore")


def filled(strategy="most_frequent", **options):
    return make_pipeline(SimpleImputer(strategy=strategy, **options), hot())


def by_parts(*parts, first=(), last=None, **options):
    return make_pipeline(*first, make_column_transformer(*parts, **options), last or Ridge())


def with_function(function, *steps):
    return make_pipeline(FunctionTransformer(function), *steps, Ridge())


def postal(last=None):
    return by_parts((SimpleImputer(), ["rooms"]), (filled(), ["zip"]), last=last)


def fitted(make, names, answers=RENT, given=lambda rows: rows, example=None, **fields):
    """Returns a function that trains and saves an estimator. `example`: the suffix of a file with
    the whole table, or "frame"."""

    def entry(folder):
        options = dict(fields.get("add", {}))
        if example:
            table = FLATS.assign(rent=RENT)
            options["example"] = table if example == "frame" else folder / f"train.{example}"
            if example != "frame":
                getattr(table, f"to_{example}")(options["example"])
        model = make().fit(given(columns(names)), answers)
        return saved(folder, model, columns(names), given, **{**fields, "add": options})

    return entry


def lightgbm_booster(names, **options):
    def entry(folder):
        model = lightgbm.train(LGB, lightgbm.Dataset(columns(names), RENT, **options), 3)
        return saved(folder, model, columns(names))

    return entry


def xgboost_booster(names):
    def entry(folder):
        def matrix(rows, answers=None):
            return xgboost.DMatrix(rows, answers, enable_categorical=True)

        model = xgboost.train({"nthread": 1}, matrix(columns(names), RENT), 3)
        return saved(folder, model, columns(names), matrix)

    return entry


def lgb_regressor():
    return lightgbm.LGBMRegressor(n_estimators=3, **LGB)


def filled_ridge(**options):
    return make_pipeline(filled(**options), Ridge())


def as_objects(rows):
    """Returns dates and decimals, as a database gives them."""
    areas = [Decimal(str(each)) for each in rows["floor area"]]
    return rows.assign(**{"day": rows["day"].dt.date, "floor area": areas})


def as_array(rows):
    return rows.to_numpy()


def as_dicts(rows):
    return rows.to_dict("records")


def as_sparse_dicts(rows):
    return [{key: x for key, x in row.items() if not pd.isna(x)} for row in as_dicts(rows)]


def by_keys(*steps, first=(), sparse=True):
    return make_pipeline(*first, DictVectorizer(sparse=sparse), *steps, Ridge())


ZOO = {
    "dicts": fitted(by_keys, "rooms,zip,lift,floor area", given=as_dicts),
    "dicts with columns": fitted(
        by_keys, "rooms,zip", given=as_dicts, add={"columns": ["rooms", "zip"]}
    ),
    "dicts with an example": fitted(by_keys, "rooms,zip", given=as_dicts, example="parquet"),
    "dicts without keys": fitted(by_keys, "age,city,rooms", given=as_sparse_dicts),
    "dicts with gaps": fitted(
        lambda: by_keys(SimpleImputer(), sparse=False), "age,rooms", given=as_dicts
    ),
    "own step makes dicts": fitted(
        lambda: by_keys(first=[FunctionTransformer(own.records)]), "rooms,country", **UNTYPED
    ),
    "own step takes dicts": fitted(
        lambda: by_keys(first=[FunctionTransformer(own.doubled)]), "rooms",
 given=as_dicts, **UNTYPED,
    ),
    "numbers": fitted(LinearRegression, "rooms,floor,lift"),
    "missing numbers": fitted(lambda: make_pipeline(SimpleImputer(), Ridge()), "age,kids,rooms"),
    "postal codes": fitted(postal, "rooms,zip"),
    "classifier": fitted(lambda: postal(LogisticRegression()), "rooms,zip", FLATS["country"]),
    "imputed text": fitted(lambda: by_parts((filled(), ["city", "floor"])), "city,floor"),
    "constant": fitted(
        lambda: by_parts((filled("constant", add_indicator=True), ["zip", "city"])), "zip,city"
    ),
    "encoded gaps": fitted(lambda: by_parts((hot(), ["city", "garden"])), "city,garden"),
    "booleans": fitted(
        lambda: by_parts((hot(), ["lift", "zip"]), remainder="passthrough"), "lift,zip,rooms"
    ),
    "NA is a country": fitted(lambda: by_parts((OrdinalEncoder(), [1])), "rooms,country"),
    "selector": fitted(
        lambda: by_parts((StandardScaler(), make_column_selector("rooms")), remainder=hot()),
        "zip,rooms,district",
    ),
    "words": fitted(lambda: by_parts((CountVectorizer(), "note")), "note,zip"),
    "list of texts": fitted(
        lambda: make_pipeline(TfidfVectorizer(), Ridge()), "note",
        given=lambda rows: rows["note"].tolist(), score={"columns": ("note",)},
    ),
    "encoded days": fitted(lambda: by_parts((hot(), ["day"])), "day"),
    "encoded objects": fitted(
        lambda: make_pipeline(hot(), Ridge()), "day,rooms,floor area", given=as_objects
    ),
    "imputed float32": fitted(
        lambda: filled_ridge(strategy="median"), "tenths",
        given=lambda rows: rows.astype("float32"), tolerance=1e-4,
    ),
    "long identifiers": fitted(lambda: make_pipeline(hot(), Ridge()), "owner"),
    "NA is imputed": fitted(lambda: filled_ridge(missing_values="NA"), "country"),
    "search": fitted(lambda: GridSearchCV(postal(), {"ridge__alpha": [1]}, cv=2), "rooms,zip"),
    "vote": fitted(lambda: VotingRegressor([("one", postal())]), "rooms,zip"),
    "histogram": fitted(
        lambda: HistGradientBoostingRegressor(max_iter=3, min_samples_leaf=1), "age,town,code"
    ),
    "array with names": fitted(
        LinearRegression, "rooms,floor", given=as_array, add={"columns": ("rooms", "floor")}
    ),
    "array of objects": fitted(
        lambda: by_parts((hot(), [1]), remainder="passthrough"), "rooms,zip", given=as_array,
        example="csv", add={"columns": ("rooms", "zip")},
    ),
    "own days": fitted(lambda: with_function(own.calendar), "day"),
    "own time zone": fitted(lambda: with_function(own.calendar), "day,seen", example="parquet"),
    "own text": fitted(lambda: with_function(own.region, hot()), "zip", **NO_CSV),
    "own numbers": fitted(lambda: with_function(own.product), "rooms,floor", **NO_CSV),
    "own digits by example": fitted(lambda: with_function(own.in_hamburg), "zip", example="csv"),
    "own digits by type": fitted(
        lambda: with_function(own.in_hamburg), "zip", add={"types": {"zip": "text"}}
    ),
    "own category": fitted(lambda: with_function(own.codes), "size,kids", example="frame"),
    "own class": fitted(
        lambda: by_parts(
            (filled(), ["zip", "floor"]), ("passthrough", ["product"]), first=[own.WithProduct()]
        ),
        "rooms,floor,zip", **NO_CSV,
    ),
    "lightgbm with spaces": fitted(lgb_regressor, "floor area,age,lift"),
    "lightgbm categories": fitted(
        lambda: lightgbm.LGBMClassifier(n_estimators=3, **LGB), "age,town,district,code",
        RENT > 1000,
    ),
    "lightgbm ordered": fitted(lgb_regressor, "lift,size,town", example="parquet"),
    "lightgbm after a step": fitted(
        lambda: make_pipeline(own.WithProduct(), lgb_regressor()), "rooms,floor,town", **NO_CSV
    ),
    "lightgbm booster": lightgbm_booster("floor area,code,size,age"),
    "lightgbm integer feature": lightgbm_booster(
        "rooms,code", categorical_feature=["rooms", "code"]
    ),
    "lightgbm after a step, with example": fitted(
        lambda: make_pipeline(own.WithProduct(), lgb_regressor()), "floor area,rooms,floor,code",
        example="parquet",
    ),
    "xgboost categories": fitted(lambda: xgboost.XGBRegressor(**XGB), "town,district,kids,size"),
    "xgboost classifier": fitted(lambda: xgboost.XGBClassifier(**XGB), "code,lift", RENT > 1000),
    "xgboost booster": xgboost_booster("age,code,floor area"),
}  # fmt: skip


@pytest.mark.rotates("name", every=4)
@pytest.mark.parametrize("name", ZOO)
def test_the_predictions_are_those_of_the_library(tmp_path, name):
    check(ZOO[name](tmp_path), tmp_path)


@pytest.mark.parametrize("name", ["postal codes", "booleans", "own days", "lightgbm booster"])
def test_a_version_that_is_not_strict_gets_the_right_values_too(tmp_path, name):
    entry = ZOO[name](tmp_path)
    with in_process(add(entry, tmp_path, strict=False)) as served:
        assert not [*compare(entry, served)]


def test_intervals_are_passed_as_their_texts(tmp_path):
    table = pd.DataFrame({"size": pd.cut(FLATS["rooms"], [0, 1, 3, 9])})
    model = make_pipeline(hot(), Ridge()).fit(table, RENT)
    entry = saved(tmp_path, model, table.astype(str), lambda rows: table.loc[rows.index])
    with in_process(add(entry, tmp_path)) as served:
        assert not [*compare(entry, served, most=1)]


@pytest.mark.parametrize("second", ["lift", "floor"])
def test_the_probabilities_of_several_targets_come_by_row(tmp_path, second):
    table, targets = columns("rooms,floor area"), np.c_[RENT > 1000, FLATS[second]].astype(int)
    model = DecisionTreeClassifier(max_depth=1).fit(table, targets)
    with in_process(add(saved(tmp_path, model, table), tmp_path)) as served:
        for count in (2, 3):  # With as many rows as targets, the wrong axis has the right length.
            wanted = zip(
                *(each.tolist() for each in model.predict_proba(table[:count])), strict=True
            )
            found = ask(served, dataframe_records=table[:count].to_dict("records"))
            assert [row["predict_proba"] for row in found] == [*map(list, wanted)]


def ask(served, **body):
    return post(served, served.invocations, json.dumps(body))["predictions"]


def test_values_that_the_model_would_misread_are_refused(tmp_path):
    entry, row = ZOO["booleans"](tmp_path), {"lift": False, "zip": "01067", "rooms": 2}
    expected = pytest.approx(entry.answer(pd.DataFrame([row]))["predict"])
    with in_process(add(entry, tmp_path)) as served:
        assert ask(served, inputs=[[*row.values()]]) == expected
        for change, text in (
            ({"zip": 1067}, "has 1067, but .* text such as '01067'"),
            ({"rooms": "few"}, "'rooms' takes numbers"),
            ({"rooms": "x" * 5000}, "'rooms' takes numbers, not 'x{80}'$"),
            ({"lift": "no"}, "takes true or false, not 'no'"),
        ):
            with pytest.raises(Refused, match=text):
                ask(served, dataframe_records=[row | change])
        with pytest.raises(Refused, match=r"lacks the columns zip \(did you mean `ZIP`"):
            ask(served, inputs={"lift": [True], "ZIP": ["01067"], "rooms": [1]})
    with in_process(add(entry, tmp_path, strict=False)) as served:
        assert ask(served, dataframe_records=[row | {"zip": 1067}]) == expected


@pytest.mark.parametrize(
    "make", [LinearRegression, lgb_regressor, lambda: make_pipeline("passthrough", Ridge())]
)
def test_a_model_without_names_takes_no_columns_by_position(tmp_path, make):
    entry = fitted(make, "rooms,floor", given=as_array)(tmp_path)
    expected = pytest.approx(entry.answer(columns("rooms,floor")[:1])["predict"])
    assert any("--columns" in note for note in prepare(entry.source).notes)
    with in_process(add(entry, tmp_path)) as served:
        for way in ("records", "split", "csv", "score_csv", "score_parquet"):
            with pytest.raises((Refused, TaskFailure), match="--columns"):
                WAYS[way](served, entry, entry.table)
        with pytest.raises(Exception, match="--columns"):
            WAYS["load"](served, entry, entry.table)
        assert ask(served, inputs=[[1, 2]]) == expected
        assert ask(served, dataframe_records=[{"1": 2, "0": 1}]) == expected
    assert not describe_guess(read_folder(tmp_path / "version"))
    with in_process(add(entry, tmp_path, strict=False)) as served:
        assert ask(served, dataframe_records=[{"rooms": 1, "floor": 2}]) == expected
    assert "--columns" in describe_guess(read_folder(tmp_path / "version"))


def test_an_own_step_that_reads_by_position_needs_the_order(tmp_path):
    def make():
        return make_pipeline(own.ByPosition(), Ridge())

    refused = dict.fromkeys(WAYS, "--columns") | {"csv": "send JSON"}
    entry = fitted(make, "rooms,floor", refused=refused, skip=["load"])(tmp_path)
    check(entry, tmp_path)
    check(
        fitted(make, "rooms,floor", add={"columns": ("rooms", "floor")}, **NO_CSV)(tmp_path),
        tmp_path,
    )


def test_a_type_that_is_unknown_and_matters_has_to_be_declared(tmp_path, capsys):
    refused = {"csv": "--type", "score_csv": "column zip: can be read as text or as numbers"}
    entry = fitted(lambda: with_function(own.in_hamburg), "zip", refused=refused)(tmp_path)
    assert any(
        "(flat_steps)" in note and "--example" in note for note in prepare(entry.source).notes
    )
    check(entry, tmp_path)
    with in_process(add(entry, tmp_path, strict=False)) as served:
        with pytest.raises(TaskFailure, match=refused["score_csv"]):
            WAYS["score_csv"](served, entry, entry.table)
    assert "--example" in describe_guess(read_folder(tmp_path / "version"))


def test_times_keep_the_time_zone_of_the_training(tmp_path):
    entry = ZOO["own time zone"](tmp_path)
    with in_process(add(entry, tmp_path)) as served:
        row = {"day": "2026-02-02", "seen": "2026-03-28T21:00:00Z"}
        expected = entry.answer(entry.table[:1])["predict"]
        assert ask(served, dataframe_records=[row]) == pytest.approx(expected)
        with pytest.raises(Refused, match="takes times with a UTC offset"):
            ask(served, dataframe_records=[row | {"seen": "2026-03-28T21:00:00"}])


def test_categories_that_a_booster_does_not_record_are_no_guess(tmp_path):
    # LightGBM stores three categories, which can be those of either column.
    entry = fitted(lgb_regressor, "lift,size")(tmp_path)
    with pytest.raises(TaskFailure, match=r"categories of its columns \(lift, size\).*--type"):
        open_model(add(entry, tmp_path))
    check(
        fitted(lgb_regressor, "lift,size", add={"types": {"size": "category"}})(tmp_path), tmp_path
    )

    table = pd.DataFrame({"town": pd.Categorical(["東京", "大阪", "京都", "札幌"] * 2)})
    model = xgboost.XGBRegressor(**XGB).fit(table, RENT)
    check(saved(tmp_path, model, table, add={"example": table}), tmp_path)
    with in_process(add(ZOO["xgboost classifier"](tmp_path), tmp_path)) as served:
        with pytest.raises(Refused, match="'8', a category that the model was not trained with"):
            ask(served, inputs={"code": ["8"], "lift": [True]})


@pytest.mark.parametrize(
    ("name", "packages"),
    [
        ("lightgbm with spaces", {"lightgbm", "pandas", "scikit"}),
        ("xgboost classifier", {"xgboost", "pandas", "scikit"}),
        ("xgboost booster", {"xgboost", "pandas"}),
    ],
)
def test_a_booster_brings_the_packages_that_it_needs(tmp_path, name, packages):
    model = prepare(ZOO[name](tmp_path).source)
    assert {line.replace("-", "=").partition("=")[0] for line in model.requires} >= packages
    assert not model.notes


def test_wrong_declarations_are_refused(tmp_path):
    source = ZOO["postal codes"](tmp_path).source
    for options, text in (
        ({"types": {"zip": "txt"}}, "did you mean `text`"),
        ({"types": {"ZIP": "text"}, "example": FLATS}, "no column 'ZIP'"),
        ({"example": tmp_path / "none.parquet"}, "cannot be read"),
    ):
        with pytest.raises(InvalidInput, match=text):
            prepare(source, **options)


@pytest.mark.parametrize(
    ("name", "row", "text"),
    [
        ("dicts", {"Rooms": 2, "zip": "01067", "lift": True, "floor area": 9}, "lacks the columns"),
        ("dicts", {"rooms": "2"}, "takes numbers"),
        ("dicts", {"zip": 1067}, "takes text"),
        ("own step takes dicts", {"Rooms": 2}, "can't find a column"),
        ("later step", {"Rooms": 2, "floor": 1, "zip": "01067"}, "can't find a column"),
        ("later step", {"rooms": 2, "floor": 1, "Zip": "01067"}, "can't find a column"),
        ("ambiguous gap", {"age": None, "rooms": 2}, "as 0 or as NaN"),
    ],
)
def test_a_wrong_column_is_the_callers_error(tmp_path, name, row, text):
    forest = make_pipeline(DictVectorizer(sparse=False), DecisionTreeClassifier(random_state=0))
    entries = {
        "later step": fitted(
            lambda: by_parts((hot(), ["zip"]), first=[own.WithProduct()]), "rooms,floor,zip"
        ),
        "ambiguous gap": fitted(lambda: forest, "age", FLATS["age"].isna(), given=as_dicts),
    }
    with in_process(add((ZOO | entries)[name](tmp_path), tmp_path)) as served:
        answer = served.http.post(served.invocations, json={"dataframe_records": [row]})
    assert (answer.status_code, text in answer.text) == (400, True), answer.text


def test_a_dash_in_a_csv_request_does_not_turn_numbers_into_text(tmp_path):
    entry = fitted(lambda: with_function(own.in_hamburg), "zip")(tmp_path)
    with in_process(add(entry, tmp_path)) as served:
        assert post(served, served.invocations, "zip\n20095\nSW1\nEC2\n", "text/csv")
        with pytest.raises(Refused, match="can be text or not"):
            post(served, served.invocations, "zip\n20095\n-\n", "text/csv")
