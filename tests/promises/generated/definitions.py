"""Random workflows and services that an apply version accepts."""

from msgspec.structs import replace

from grampus.domain import workflow as w
from grampus.domain.required_version import required_apply_version
from grampus.domain.validation.workflow import finish

OVERLAPS = ("allow", "skip", "queue", "cancel_old")
MINUTE = 60_000


def valid(draw, version):
    """Calls `draw` until it returns a definition that a server would publish."""
    for _ in range(1_000):
        workflow, problems = finish(draw())
        if not problems and required_apply_version(workflow) <= version:
            return workflow
    raise AssertionError(f"no valid definition for version {version}: {problems}")


def _task(rng, name, earlier, may_start):
    shell = w.Shell(rng.choice(["true", "echo {{ params.n }}"]))
    retry = w.Retry(1, rng.choice([0, 500]), on_exit=rng.choice([None, (3,)]))
    kinds = [
        w.Task(name, shell, max_lost=rng.randint(0, 1)),
        w.Task(name, shell, retry=retry),
        w.Task(name, shell, map=[1, 2]),
        w.Task(name, shell, map=[1, 2, 3], max_parallel=2, max_failed=rng.randint(0, 1)),
        w.Task(name, shell, pool=w.PoolClaim("db")),
        w.Task(name, shell, when="{{ params.n > 1 }}"),
        w.Task(name, w.Sleep(1_000)),
    ]
    if may_start:
        child = w.StartWorkflow("child")
        kinds += [w.Task(name, child, timeout=MINUTE), w.Task(name, child, map=[1, 2])]
    task = replace(rng.choice(kinds), optional=rng.random() < 0.1)
    upstream = tuple(each for each in earlier if rng.random() < 0.5)
    if upstream and rng.random() < 0.3:
        return replace(task, **{rng.choice(["either", "failed", "ended"]): (upstream,)})
    return replace(task, after=upstream)


def graph(rng, name):
    names = ["a", "b", "c"][: rng.randint(1, 3)]
    tasks = [_task(rng, each, names[:i], name != "child") for i, each in enumerate(names)]
    if rng.random() < 0.6:
        tasks.append(w.Task("tidy", w.Shell("true"), cleanup=rng.choice(names)))
    return w.Workflow(
        name,
        tuple(tasks),
        params=(w.Param("n", "int", 1),),
        on_failure=rng.choice(["stop", "continue"]),
        max_active_runs=rng.choice([None, None, 1, 2]),
        overlap=rng.choice(["allow", *OVERLAPS]),
        timeout=rng.choice([None, MINUTE]),
        returns=rng.choice([None, names[-1]]),
    )


def scheduled(rng, missed, overlap):
    tasks = (w.Task("a", w.Shell("true")), w.Task("b", w.Shell("true"), after=("a",)))
    return w.Workflow(
        "load",
        tasks[: rng.randint(1, 2)],
        params=(w.Param("n", "int", 1),),
        schedule=w.Schedule(cron="* * * * *", overlap=overlap, missed=missed),
        max_active_runs=rng.choice([None, None, 1, 2]),
        overlap=rng.choice(["allow", *OVERLAPS]),
    )


def dynamic(rng, name):
    tasks = (
        w.Task(name, w.Python(f"flows:{name}"), dynamic="driver", slots=0, max_lost=100),
        w.Task("a", w.Python("flows:a"), dynamic="called", retry=w.Retry(rng.randint(0, 1))),
        w.Task("b", w.Python("flows:b"), dynamic="called"),
    )
    return w.Workflow(name, tasks, params=(w.Param("n", "int", 1),))


def service(rng, name):
    options = rng.choice(
        [
            w.Service(),
            w.Service(exclusive=True),
            w.Service(update=w.StepwiseUpdate(steps=(50, 100))),
            w.Service(update=w.StepwiseUpdate(steps=(100,))),
            w.Service(scaling=w.Scaling(min=rng.randint(0, 1), max=3)),
        ]
    )
    command, lease = w.Shell(f"serve {rng.randrange(4)}"), None if options.exclusive else -1
    task = w.Task("main", command, slots=0, lease=lease, endpoint=w.Endpoint())
    return w.Workflow(name, (task,), service=options)
