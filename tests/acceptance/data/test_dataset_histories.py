"""The model's workflows on two real workers, while tasks, workers and the leader are killed."""

from __future__ import annotations

from itertools import cycle

import pytest

from grampus.domain.workflow import StartWorkflow
from tests.acceptance.cluster.test_cluster_leases import Town
from tests.acceptance.data.test_datasets import deploy
from tests.support.processes.node import until
from tests.support.worlds.dataset_oracle import Oracle, Step
from tests.unit.ledger.test_dataset_model import (
    DATASETS,
    OF_SUB_RUN,
    REPLACED_DRAFT,
    STALE,
    History,
)

pytestmark = [pytest.mark.raft, pytest.mark.more_seeds, pytest.mark.timeout(1500)]

#: The first twenty whose workflows are graphs.
SEEDS = [seed for seed in range(26) if seed % 4 != 3]
DATES = "2021-01-01", "2022-01-01", "2023-01-01"
#: It notes what it sees, and does its work. Then it stops or fails if the test has asked for that.
SCRIPT = """
at="$TMPDIR/$SEED-$DATE-$GRAMPUS_TASK"
cp data/rows "$at"
case $KIND in
  append) echo "$DATE:$GRAMPUS_TASK" >> data/rows;;
  replace) echo "$DATE:$GRAMPUS_TASK" > data/rows;;
esac
if rm "$at-task" 2>/dev/null; then kill -9 $$; fi
if rm "$at-stop" 2>/dev/null; then
  echo "$GRAMPUS_RUN" > "$TMPDIR/gate"
  for _ in $(seq 600); do [ -e "$TMPDIR/gate" ] || break; sleep 0.1; done
fi
[ ! -e "$at-fail" ]
"""


def task_of(seed, step):
    return {
        "shell": SCRIPT,
        "env": {"SEED": str(seed), "DATE": "{{ tick.date }}", "KIND": step.kind},
        "reads" if step.kind == "read" else "writes": {f"{step.dataset}{seed}": "data"},
        "lease": "10s",
        "retry": {"max": 1, "delay": 0},
    }


def convert(town, client, seed, history, workflow):
    """Returns the tasks of one of the model's workflows, and publishes those that it starts."""
    tasks, steps = {}, {step.name.partition(".")[0]: step for step in history.program}
    for task in history.site.queries().graph(workflow, 1).tasks:
        if isinstance(task.action, StartWorkflow):
            name = f"{task.name}_{seed}"
            deploy(town, client, name, convert(town, client, seed, history, task.name))
            tasks[task.name] = {"workflow": name}
        else:
            tasks[task.name] = task_of(seed, steps[task.name])
        if task.after:
            tasks[task.name]["after"] = list(task.after)
        if task.map:
            tasks[task.name] |= {"map": task.map, "max_parallel": 1}
    return tasks


def strike(town, client, victim, step):
    gate = town.tmp / "gate"
    run = until(lambda: gate.exists() and gate.read_text().strip(), 120)
    name = town.leader() if victim == "leader" else client.task(run, step.name).attempts[-1].worker
    if victim == "machine":
        town.kill_worker(name)
    town.kill(name)
    gate.unlink()
    if victim == "leader":
        town.launch(name).ready()
        town.settled(3)
    else:
        town.worker(name)


def play(town, client, seed, victim):
    """The first date fails its last task, and is repaired after the others."""
    history, last, name = History(seed), Step("last", "read", "a"), f"load{seed}"
    for dataset in DATASETS:
        client.datasets.put(f"{dataset}{seed}", town.folder / "seed")
    tasks = convert(town, client, seed, history, "load")
    tasks["last"] = task_of(seed, last) | {"after": list(tasks)}
    deploy(town, client, name, tasks, schedule="0 0 1 1 *", **history.options)
    deploy(town, client, f"mail{seed}", {"mail": task_of(seed, last)}, schedule={"after": name})
    writers = [step for step in history.program if step.kind != "read"]
    struck = history.rng.choice(writers or [last])
    (town.tmp / f"{seed}-{DATES[1]}-{struck.name}-{'task' if victim == 'task' else 'stop'}").touch()
    (failure := town.tmp / f"{seed}-{DATES[0]}-last-fail").touch()
    runs = [client.submit(name, tick=date) for date in DATES]
    if victim != "task":
        strike(town, client, victim, struck)
    assert [client.wait(run, 120).state for run in runs] == ["FAILED", "SUCCEEDED", "SUCCEEDED"]
    failure.unlink()
    client.retry(runs[0])
    assert client.wait(runs[0], 120).state == "SUCCEEDED"
    for date, run in zip(DATES, runs, strict=True):
        for text in warnings_of(client, run):
            if text.startswith(REPLACED_DRAFT):
                assert history.is_atomic
                assert date == DATES[0], "only the repaired date starts over"
                *_, dataset, _, draft = text.split()
                client.datasets.get(dataset, town.folder / draft, run=draft)
                assert date in (town.folder / draft / "rows").read_text()
                continue
            assert STALE in text
            assert has_read_too_early(town, seed, history.oracle, date), text
    until(lambda: [x.state for x in client.runs(workflow=f"mail{seed}")] == ["SUCCEEDED"] * 3, 120)
    for dataset in DATASETS:
        compare(town, client, seed, [*history.program, last, last._replace(name="mail")], dataset)


def warnings_of(client, run):
    for text in (each.text for each in client.run(run).warnings):
        yield from warnings_of(client, text.split()[-1]) if text.startswith(OF_SUB_RUN) else [text]


def has_read_too_early(town, seed, oracle, date):
    """Returns True if a dataset has changed between a reader and the date's first writer."""
    steps = [step for step in oracle.program if not oracle.writers_before(step)]
    seen = {(x.dataset, (town.tmp / f"{seed}-{date}-{x.name}").read_text()) for x in steps}
    return len(seen) > len({step.dataset for step in steps})


def compare(town, client, seed, program, dataset):
    name, oracle = f"{dataset}{seed}", Oracle(program, DATASETS)
    versions = reversed(client.datasets.show(name).versions)
    for date in dict.fromkeys([*(f"{x.tick:%Y-%m-%d}" for x in versions if x.tick), *DATES]):
        oracle.publish(date)
        for step in program:
            if step.dataset == dataset and (step.kind != "read" or oracle.writers_before(step)):
                seen = (town.tmp / f"{seed}-{date}-{step.name}").read_text().split()
                assert seen == oracle.seen_by(step, date), (seed, date, step)
    client.datasets.get(name, town.folder / name)
    assert (town.folder / name / "rows").read_text().split() == oracle.latest(dataset), seed


def test_each_task_sees_what_plain_python_would_show_it(tmp_path):
    town = Town(tmp_path)
    (town.folder / "seed").mkdir()
    (town.folder / "seed" / "rows").write_text("seed\n")
    try:
        town.grow()
        town.worker("w1")
        town.worker("w2")
        with town.client(60) as client:
            for seed, victim in zip(SEEDS, cycle(["task", "worker", "machine", "leader"])):
                play(town, client, seed, victim)
    finally:
        town.end()
