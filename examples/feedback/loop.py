"""A model that learns from its own traffic. It needs scikit-learn, pandas and the `serving` extra.

grampus workflow apply loop.py
grampus run start rent_train --wait
grampus service apply rent.yaml --wait
python customers.py                      # traffic, and later the true rents
grampus run start rent_learn --wait      # drift check and update
grampus run result last check_drift
python customers.py                      # traffic for the canary
grampus service history rent
"""

from pathlib import Path
from tempfile import TemporaryDirectory

import joblib
import numpy as np
import pandas as pd
from scipy.stats import ks_2samp
from sklearn.linear_model import SGDRegressor

from grampus import models, task, workflow

#: The area is in 100 m², the distance in 10 km, and the rent in thousands.
FEATURES = ["area", "distance"]
BATCH = Path("state/batch.parquet")


@task(writes={"rent_training": "training"})
def collect():
    random = np.random.default_rng(0)
    flats = pd.DataFrame(random.uniform(0.2, 1.2, (1000, 2)), columns=FEATURES)
    flats["rent"] = 1 + 2 * flats.area - flats.distance + random.normal(0, 0.05, len(flats))
    flats.to_parquet("training/flats.parquet")


@task(reads={"rent_training": "training"})
def train():
    flats = pd.read_parquet("training/flats.parquet")
    seen, held = flats[:800], flats[800:]
    model = SGDRegressor(tol=None, max_iter=100, random_state=0).fit(seen[FEATURES], seen.rent)
    with TemporaryDirectory() as folder:
        file, holdout = f"{folder}/rent.joblib", f"{folder}/holdout.npz"
        joblib.dump(model, file)
        np.savez(holdout, x=held[FEATURES], y=held.rent)
        return models.add("rent", file, holdout=holdout, alias="prod")


def read_traffic() -> pd.DataFrame:
    records = pd.read_parquet("traffic/records.parquet").query("status == 200")
    if records.empty:
        raise RuntimeError("there are no records yet: run customers.py")
    records = records.rename(columns={f"input_{name}": name for name in FEATURES})
    return records.drop_duplicates(["id", "row"])  # A caller may have retried.


@task(reads={"rent.records": "traffic", "rent_training": "training"})
def check_drift() -> list[str]:
    """Returns the features whose distribution has changed since training."""
    before, now = pd.read_parquet("training/flats.parquet"), read_traffic()
    return [name for name in FEATURES if ks_2samp(before[name], now[name]).pvalue < 0.001]


@task(reads={"rent.records": "traffic", "rent_labels": "labels"}, writes={"rent_learned": "state"})
def choose_batch() -> None:
    """Sets aside the requests that have got their label since the last batch.

    A model skips a batch that it has learned, but only an identical one. So this is a separate
    task, which stores the batch before `learn` starts, and leaves it alone until `learn` succeeds.
    """
    if BATCH.exists():
        print("the last batch is unfinished, so newer labels wait for the next run")
        return
    chosen = Path("state/ids.txt")
    known = chosen.read_text().splitlines() if chosen.exists() else []
    # A request counts once it has a rent, and only with its first one.
    labels = pd.read_parquet("labels").dropna(subset="rent").drop_duplicates("id")
    new = read_traffic().merge(labels[~labels.id.isin(known)], on="id")
    if wrong := list(new.id[new.rent.abs() == np.inf]):  # A stored batch can't be corrected.
        raise ValueError(f"correct the rent of these requests: {', '.join(wrong)}")
    if not new.empty:
        print("mean error:", (new.output - new.rent).abs().groupby(new.version).mean().to_dict())
        new[[*FEATURES, "rent"]].to_parquet(BATCH)
        chosen.write_text("\n".join([*known, *new.id]))


@task(writes={"rent_learned": "state"})
def learn() -> str:
    if not BATCH.exists():
        return "no new labels"
    batch = pd.read_parquet(BATCH)
    update = models.update("rent@prod", batch[FEATURES], batch.rent)
    BATCH.unlink()
    return str(update)


@workflow
def rent_train():
    train.options(after=collect())()


@workflow
def rent_learn():
    return {"drifted": check_drift(), "model": learn.options(after=choose_batch())()}
