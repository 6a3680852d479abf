"""Fills a ledger to its limits. Requests make one item of each kind, and SQL multiplies it."""

from contextlib import closing

import msgspec

from grampus.cluster.locks import place_key
from grampus.domain.cluster.key_names import MEMBERS
from grampus.domain.flow.elements import element_index
from grampus.domain.run import AttemptState, Value
from grampus.domain.training.outcome import KeptFiles, MetricSummary, Summary
from grampus.domain.workflow import Workflow
from grampus.ledger.bookings.commands import ReportAttempt2
from grampus.ledger.runs.commands import ApplyWorkflow2, pack_definition
from grampus.ledger.runs.flow_commands import DecideTasks, Decision
from grampus.storage.sqlite import Database
from tests.integration.api_node import an_id, shell
from tests.integration.limits import samples
from tests.integration.limits.samples import FINISHED, KEPT, MAPPED


def open_ledger(api):
    return closing(Database.open(api.node.folder / "ledger/ledger.db"))


def execute(api, sql):
    with open_ledger(api) as db:
        return db.query(sql)


def multiply(api, table, where, copies, /, **columns):
    """Copies the matching rows. Each of `columns` is a format or a function of a counter."""
    with open_ledger(api) as db, db.transaction():
        names = [column[1] for column in db.query(f"PRAGMA table_info({table})")]
        makers = {names.index(name): getattr(x, "format", x) for name, x in columns.items()}
        originals = db.query(f"SELECT * FROM {table} WHERE {where}")
        assert originals, table

        def rows():
            for row in map(list, originals):
                for n in range(copies):
                    for index, make in makers.items():
                        row[index] = make(n)
                    yield tuple(row)

        db.executemany(f"INSERT INTO {table} VALUES ({','.join('?' * len(names))})", rows())


def counting(first):
    return lambda n: first + n


def run_ids(series):
    return lambda n: an_id((series << 40) + (n << 8))


async def publish(api, definition):
    """Skips the validation, which would take seconds."""
    packed = pack_definition(msgspec.convert(definition, Workflow).content())
    command = ApplyWorkflow2(api.backend.clock.now(), definition["name"], 11, packed)
    (answer,) = await api.backend.propose(command)
    assert isinstance(answer, tuple | list), answer


async def fill(api):
    await api.node.staff()
    for add in (workflows, runs, results, settings, keys, notes, models, users):
        await add(api)


async def workflows(api):
    bundle = api.node.blobs.put(samples.archive(10_000))
    labels = [f"label{n}" for n in range(20)]
    small = shell(
        "small",
        schedule={"cron": "0 * * * *", "tz": "Europe/Berlin"},
        tags=labels,
        params=[{"name": "p", "type": "json"}],
    )
    for definition in (
        samples.wide("wide"),
        samples.large("large"),
        small,
        shell("project"),
        shell("project", bundle=bundle),
    ):
        await publish(api, definition)
    for tasks in (30, 100, 300, 1000):
        await publish(api, samples.wide(f"tasks{tasks}", tasks))
    content = msgspec.convert(small, Workflow).content()
    multiply(api, "workflow", "name = 'small'", 5000, name="x{}")
    multiply(
        api,
        "workflow_version",
        "name = 'small'",
        5000,
        name="x{}",
        content=lambda n: content.replace(b"small", b"x%d" % n),
    )
    multiply(api, "schedule", "workflow = 'small'", 5000, workflow="x{}")
    multiply(api, "workflow_label", "workflow = 'small'", 5000, workflow="x{}")
    multiply(api, "workflow_version", "name = 'x1'", 1000, version=counting(2))
    execute(api, "INSERT INTO tick VALUES ('small', 0, 0, 1, 'skipped', '', 'a reason', 0)")
    multiply(api, "tick", "true", 10_000, tick=lambda n: (n + 1) * 3_600_000)


async def runs(api):
    node = api.node
    await node.start("wide", id=FINISHED)
    await node.finish(await node.begin(FINISHED), stdout=8_000_000)
    await node.finish(await node.begin(FINISHED, 1), AttemptState.FAILED)
    multiply(
        api, "attempt", "task = 0", 9998, task=counting(2), n=counting(10**6), stdout=lambda n: 47
    )
    execute(api, "UPDATE task_run SET state = 'SUCCEEDED', attempt = 1 WHERE idx > 1")
    for series, copies, size in ((1, 100, 65_000), (2, 20_000, 0)):
        run = await node.start("small", params={"p": samples.values(size)})
        await node.finish(await node.begin(run))
        name = "small" if size else lambda n: f"x{n % 200}"
        multiply(
            api,
            "run",
            f"id = '{run}'",
            copies,
            id=run_ids(series),
            seq=counting(series * 1000),
            workflow=name,
        )
        multiply(api, "task_run", f"run = '{run}'", copies, run=run_ids(series))
    execute(api, "UPDATE meta SET value = 100000 WHERE key = 'run_seq'")
    await api.call("startRuns", {"items": [{"workflow": f"x{n}"} for n in range(500)]})
    multiply(
        api, "session", "true", 1000, id=counting(10**6), name="worker{}", instance="instance{}"
    )


async def results(api):
    node, now = api.node, api.backend.clock.now()
    await publish(api, samples.with_options(shell("keeping"), files=["*"]))
    await node.start("keeping", id=KEPT)
    files, result = samples.archive(100_000), msgspec.json.encode(samples.values(2**20))
    report = ReportAttempt2(
        now, node.session, await node.begin(KEPT), AttemptState.SUCCEEDED, now, 0, "", (),
        Value("json", None, node.blobs.put(result), len(result)), 0, 0,
        summary=Summary({f"m{n}": MetricSummary(1, 1, 1) for n in range(50)}),
        files=KeptFiles(node.blobs.put(files), len(files), 100_000),
    )  # fmt: skip
    assert await api.backend.propose(report) == ["done"]
    multiply(api, "outcome", f"run = '{KEPT}'", 1000, run=FINISHED, task=counting(2))
    await publish(api, samples.with_options(shell("mapping"), map=[1]))
    await node.start("mapping", id=MAPPED)
    ((opened,),) = execute(api, f"SELECT opened FROM work WHERE run = '{MAPPED}'")
    await api.backend.propose(
        DecideTasks(now, node.epoch, (Decision(MAPPED, 0, opened, "go", total=100_000),))
    )
    first = element_index(0, 0)
    execute(api, "DELETE FROM element")
    execute(
        api,
        f"INSERT INTO element VALUES ('{MAPPED}', {first}, 'SUCCEEDED', '', 1, 0, 0, 0, 1, 2, 0)",
    )
    multiply(api, "element", "true", 99_999, idx=counting(first + 1))


async def settings(api):
    await api.call("putSecret", {"value": "x" * 32_768}, name="s")
    await api.call("putVariable", {"value": "x" * 131_000}, name="v")
    webhook = {"kind": "webhook", "fields": {"url": "http://127.0.0.1:22999/"}}
    await api.call("putConnection", webhook, name="c")
    multiply(api, "vault_item", "name = 'secrets.s'", 980, name="secrets.s{}")
    await api.call("setPool", {"places": 1}, name="p")
    multiply(api, "pool", "true", 990, name="p{}")
    await api.call("setQuota", {"slots": 1}, pattern="q*")
    multiply(api, "quota", "true", 990, pattern="q{}_*")
    await api.call("putHook", {}, name="h")
    multiply(api, "hook", "true", 990, name="h{}")
    await api.call("addAlertRule", {"on": ["failed"], "to": "c"})
    multiply(api, "alert_rule", "true", 190, id=counting(10**6), scope="r{}*")
    await api.call("muteAlerts", {"workflows": "m*", "seconds": 10**6})
    multiply(api, "alert_mute", "true", 190, scope="m{}*")
    await api.call("sendTest", {"to": "c"})
    multiply(api, "notification", "true", 1000, id=counting(10**6), channel="c{}")
    backfill = await api.call(
        "startBackfill", {"workflow": "x2", "first": "2020-01-01", "last": "2020-01-02"}
    )
    await api.call("steerBackfill", id=backfill["id"], action="cancel")
    multiply(api, "backfill", "true", 1000, id=lambda n: f"bf-{run_ids(3)(n)}", seq=counting(10**6))
    execute(api, "INSERT OR REPLACE INTO meta VALUES ('members', x'90')")  # As in a cluster.


async def keys(api):
    session = (await api.call("openSession", {"name": "s", "ttl": 3_600_000}))["session"]
    multiply(api, "cluster_session", "true", 8900, id=counting(10**6), instance="i{}", account="u")
    await api.call("putKey", b"x", key="k", session=session)
    owners = counting(10**6)
    for key in (lambda n: place_key(f"lock{n}", owners(n)), lambda n: MEMBERS + b"m/%d" % n):
        multiply(api, "kv", "key = x'6b'", 5000, key=key, session=owners)
    multiply(api, "kv", "key = x'6b'", 50_000, key=lambda n: b"small/%05d" % n, session=lambda n: 0)
    for n in range(100):
        await api.call("putKey", b"x" * 65_536, key=f"large/{n}")


async def notes(api):
    for number, folder in enumerate("abcde", 1):
        await api.call("putNote", b"x", path=f"{folder}/f")
        ids = counting(number * 10**6)
        multiply(api, "note", f"path = '{folder}/f'", 8900, id=ids, path=folder + "/f{}")
        multiply(api, "note_version", "true LIMIT 1", 8900, note=ids)


async def models(api):
    metrics = {f"m{n}": 0.5 for n in range(200)}
    await api.call("addModelVersion", {"manifest": samples.manifest(1)}, model="m")
    multiply(api, "model", "true", 9900, name="m{}")
    multiply(api, "model_version", "true", 9900, model="m{}")
    await api.call(
        "addModelVersion", {"manifest": samples.manifest(1), "metrics": metrics}, model="old"
    )
    multiply(api, "model_version", "model = 'old'", 9900, version=counting(2), manifest="{:064x}")
    execute(api, "UPDATE model SET version = 9901, versions = 9901 WHERE name = 'old'")
    items = [{"definition": samples.service(f"s{n}"), "replicas": 3} for n in range(490)]
    await api.call("applyWorkflows", {"items": items})


async def users(api):
    grants = [{"role": "author", "pattern": f"team{n}_*"} for n in range(20)]
    await api.call("addUser", {"name": "u", "grants": grants})
    await api.call("createApiToken", {"name": "t", "user": "u"})
    multiply(api, "person", "name = 'u'", 990, name="u{}")
    multiply(api, "access", "who = 'u'", 990, who="u{}")
    multiply(
        api, "api_token", "true", 9900, id="{:012}", person=lambda n: f"u{n % 990}", label="t{}"
    )
    multiply(api, "audit", "true LIMIT 1", 200_000, id=counting(10**6), target="t{}")
