"""A year of flights from New York, from five tables to one page: what goes wrong, when, and
whether one could have known.

    grampus run start examples/flights/flights.py -p out=$PWD/demo --wait

A task is a few lines here and a plain function in `steps`. Tasks return data frames and models, and
the slow ones have `cache=True`, so a second run reuses their results. `out` is for the report, and
a SQLite file in the dataset `flights` stands in for a data warehouse.
Each task imports what it needs when it runs: counting lines should not load scikit-learn, and
applying the workflow needs nothing but Grampus.
"""

from __future__ import annotations

import pickle
import shutil
from pathlib import Path
from typing import TYPE_CHECKING, Any

from grampus import Retry, context, log_metrics, models, shell, sql, task, workflow

if TYPE_CHECKING:
    import pandas as pd

#: Counts the flights of each airline once more, with other tools than everybody else here.
COUNT = """
set -eu
sort warehouse/carriers.txt | uniq -c | sort -rn > counts
head -n 3 counts
awk '{ all += $1 } NR == 1 { top = $2 }
  END { print "flights=" all; print "airlines=" NR; print "busiest=" top }
' counts >> "$GRAMPUS_OUTPUT"
rm counts
"""

DAYS = """
SELECT month, day, count(*) AS flights, sum(disrupted) AS disrupted
FROM flights GROUP BY month, day ORDER BY month, day
"""

#: One slot, one core: threads that outnumber the cores spin, and wait for each other.
THREADS = {"OMP_NUM_THREADS": "1"}

#: The dataset `flights`, in the folder `warehouse` of each task that uses it.
WAREHOUSE = {"flights": "warehouse"}

#: The sweep: `tune` runs once for each of these.
SETTINGS = [
    {"learning_rate": 0.02, "leaves": 4},
    {"learning_rate": 0.02, "leaves": 16},
    {"learning_rate": 0.1, "leaves": 16},
    {"learning_rate": 0.4, "leaves": 16},
]


class SimulatedNetworkError(Exception):
    """Nothing is wrong: the example shows what a retry looks like."""


@task(timeout="5m", cache=True)
def check_tables() -> dict[str, Any]:
    """Checks the five tables, and returns the cleaned flights. Fails with all problems at once."""
    from steps import months, tables

    found = tables.read_all()
    problems, remarks = tables.check(found)
    for remark in remarks:
        print("remark:", remark)
    if problems:
        raise tables.BadTables("; ".join(problems))
    rows = {name: len(table) for name, table in found.items()}
    return {"flights": months.clean(found["flights"]), "rows": rows, "remarks": remarks}


@task(retry=Retry(2, delay="2s", factor=2), timeout="1m", priority=10, env=THREADS, reuse=True)
def airlines() -> dict[str, Any]:
    """Names of the airlines. The first try fails on purpose, the second works."""
    attempt = context().attempt
    if attempt == 1:
        raise SimulatedNetworkError("simulated: the first try fails on purpose, the retry recovers")
    from steps import tables

    print(f"try {attempt}: here are the names")
    return {"names": dict(tables.read("airlines").itertuples(index=False)), "attempt": attempt}


@task(timeout="5m", env=THREADS, writes=WAREHOUSE)
def warehouse(flights: pd.DataFrame) -> int:
    """Exports the flights for the SQL and shell tasks. They see the files once it has succeeded."""
    from steps import warehouse

    Path("warehouse/carriers.txt").write_text("\n".join(flights.carrier.tolist()))
    return warehouse.build(flights, Path("warehouse/flights.db"))


@task(timeout="5m", cache=True)
def join_weather(flights: pd.DataFrame) -> pd.DataFrame:
    """What is known of each flight before it leaves, the weather of the hour before included."""
    from steps import features, tables

    table = features.build(flights, tables.read("weather"))
    print(f"{len(table):,} flights with {len(table.columns)} features each")
    return table.join(flights[["month", "day", "hour", "disrupted"]])


# A trial is quicker than importing scikit-learn, so trials share processes instead of being cached.
@task(timeout="5m", env=THREADS, reuse=True)
def tune(settings: dict[str, Any], table: pd.DataFrame) -> dict[str, Any]:
    """Learns from January to June with these settings, and logs the scores of July to September."""
    from steps import model

    past, _ = model.split(table)
    for trees, scores in model.learning_curve(table[past], **settings):
        log_metrics(scores, step=trees)
    return {"settings": settings, "loss": float(scores["val_loss"])}


@task(timeout="10m", env=THREADS, cache=True)
def train(table: pd.DataFrame, tried: list[dict[str, Any]]) -> dict[str, Any]:
    """Learns from January to September with the best settings, and scores the rest of the year."""
    from steps import model

    past, future = model.split(table)
    known = table[past]
    best = min(tried, key=lambda each: each["loss"])["settings"]
    print(f"the best of {len(tried)} settings: {best}")
    fitted, habit = model.train(known, known.disrupted, **best), model.Habit.fit(known)
    print(f"learnt from {len(known):,} flights, {known.disrupted.mean():.1%} of them disrupted")
    result = model.evaluate(fitted, habit, table[future], table[future])
    for name, scores in result["scores"].items():
        print(f"{name:8} AUC {scores['auc']:.3f}, Brier {scores['brier']:.4f}")
    # As bytes, so that `report` can read the scores without importing scikit-learn.
    return {"model": pickle.dumps(fitted), "judged": result}


@task(timeout="5m", env=THREADS, reuse=True)
def publish(model: bytes, judged: dict[str, Any]) -> str:
    """Registers the model that the service in `delay.yaml` serves, and returns its version."""
    Path("model.pkl").write_bytes(model)
    scores = judged["scores"]["model"]
    example = {"carrier": ["B6"], "origin": ["JFK"], "dest": ["BOS"], "departure": [1080]}
    version = models.add(
        "delay", "steps.service:Disruption", include=["model.pkl"], example=example,
        metrics={"auc": scores["auc"], "brier": scores["brier"]}, alias="prod",
    )  # fmt: skip
    Path("model.pkl").unlink()  # The registry has it now.
    print(f"{version} now has the alias prod")
    return version


@task(timeout="5m", files=["report.html"])
def report(
    out: str,
    checked: dict[str, Any],
    named: dict[str, Any],
    counted: dict[str, str],
    loaded: int,
    summary: list[dict[str, Any]],
    days: list[dict[str, Any]],
    carriers: list[dict[str, Any]],
    joined: pd.DataFrame,
    judged: dict[str, Any],
) -> str:
    """Writes the report and returns its path. Fails if the flight counts disagree."""
    from steps import report, weather

    flights = report.reconcile(
        {
            "check": checked["rows"]["flights"],
            "warehouse": loaded,
            "awk": int(counted["flights"]),
            "summary.sql": sum(row["flights"] for row in summary),
            "airlines.sql": sum(row["flights"] for row in carriers),
        }
    )
    effects = weather.effects(joined, joined.disrupted)
    tables = (summary, days, carriers, named["names"], effects, judged)
    drawn = report.pictures(*tables)
    notes = {
        "remarks": checked["remarks"],
        "counts": f"Five ways of counting the flights (pandas, the warehouse, awk, and two SQL "
        f"queries) all gave {flights:,}.",
        "recovery": f"The task that fetches the airlines' names is made to fail at its first try; "
        f"these names came with try {named['attempt']}.",
        "run": context().run,
    }
    path = report.write(Path(out), report.page(drawn, *tables, notes), drawn)
    shutil.copy(path, "report.html")  # The run keeps this copy, and the console shows it.
    print(f"the report: {path}")
    return str(path)


@workflow
def flights(out: str) -> None:
    """Reports on a year of flight delays, in the folder `out` (an absolute path)."""
    database = "sqlite:///warehouse/flights.db"

    checked = check_tables()
    named = airlines()
    loaded = warehouse(checked["flights"])
    counted = shell(COUNT, name="count", after=[loaded], reads=WAREHOUSE, cache=True)

    summary = sql(database, file="summary.sql", name="summary", after=[loaded], reads=WAREHOUSE)
    days = sql(database, statement=DAYS, name="days", after=[loaded], reads=WAREHOUSE)
    carriers = sql(database, file="airlines.sql", name="carriers", after=[loaded], reads=WAREHOUSE)

    joined = join_weather(checked["flights"])
    trained = train(joined, tune.map(SETTINGS, joined))
    judged = trained["judged"]
    publish(trained["model"], judged)
    report(out, checked, named, counted, loaded, summary, days, carriers, joined, judged)
