"""Steps of pipelines as users write them. Tests import this file as the module `flat_steps`."""

import pandas as pd
from sklearn.base import BaseEstimator, TransformerMixin


def calendar(table):
    return pd.DataFrame({name: table[name].dt.day_of_week + table[name].dt.hour for name in table})


def region(table):
    return table.assign(zip=table["zip"].str[:2])


def product(table):
    return (table["rooms"] * table["floor"]).to_frame()


def in_hamburg(table):
    return (table[["zip"]] == "20095").astype(int)


def codes(table):
    gaps = table["kids"].astype(str).str.len()  # It is "2" for Int64, and "2.0" for floats.
    return pd.DataFrame({"size": table["size"].cat.codes, "kids": gaps.fillna(0)})


def records(table):
    return table.to_dict("records")


def doubled(rows):
    return [{"beds": 2 * row["rooms"]} for row in rows]


class Step(TransformerMixin, BaseEstimator):
    """Records no names of columns."""

    def fit(self, table, answers=None):
        return self


class WithProduct(Step):
    def transform(self, table):
        return table.assign(product=table["rooms"] * table["floor"])


class ByPosition(Step):
    def transform(self, table):
        return pd.DataFrame({"ratio": table.iloc[:, 0] / table.iloc[:, 1]})
