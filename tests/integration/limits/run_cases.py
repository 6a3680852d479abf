"""Cases for runs and their tasks."""

import msgspec

from grampus.auth.endpoints import attempt_credential, attempt_secret
from grampus.domain.airflow.requests import FindDags, ReadStates
from grampus.domain.flow.calls import Call, Changes, Exchange, NewCall
from grampus.domain.flow.elements import element_index
from grampus.domain.run import AttemptState
from grampus.ids import content_hash
from grampus.ledger.runs.flow_commands import DecideTasks, Decision
from tests.integration.api_node import TOKEN, json_value
from tests.integration.limits import samples
from tests.integration.limits.full_ledger import counting, execute, multiply, publish, run_ids
from tests.integration.limits.samples import FINISHED, KEPT, MAPPED


async def begin_first_task(api, run):
    """Returns the credential of its attempt."""
    await api.node.finish(await api.node.begin(run), AttemptState.RUNNING)
    ((token,),) = execute(api, f"SELECT token FROM attempt WHERE run = '{run}'")
    key = api.node.app.state.shared.endpoint_key
    return attempt_credential(run, token, attempt_secret(key, run, token))


async def reading_runs(api):
    for limit in (100, 1000):
        await api.check("listRuns", limit=limit)
        await api.check("getStory", id=FINISHED, limit=limit)
        await api.check("listElements", id=MAPPED, task="one", limit=limit, values=True)
        await api.check("listRunMetrics", id=FINISHED, limit=limit)
    await api.check("listRuns", workflow="small")
    await api.check("listRuns", workflow="small", **{"param.p": "absent"})
    await api.check("getOverview")
    for operation in (
        "getRun",
        "listTasks",
        "explainRun",
        "getRunPackages",
        "streamEvents",
        "readLogs",
    ):
        await api.check(operation, id=FINISHED)
    await api.check("readLogs", id=FINISHED, follow=True)
    await api.check("listTasks", id=FINISHED, view="brief")
    await api.check("readLogs", id=FINISHED, task="t0", grep="absent")
    await api.check("searchLogs", grep="absent", limit=1000)
    for operation in ("getTask", "getTaskInputs", "getRenderedInputs"):
        await api.check(operation, id=FINISHED, task="t0")
    await api.check("getTask", id=MAPPED, task="one")
    await api.check("getResult", id=KEPT, task="one")
    await api.check("exportTable", id=KEPT, task="one")
    await api.check("getTable", id=KEPT, task="one")
    await api.check("getTaskFile", id=KEPT, task="one", name="f1.py")
    await api.check("listTaskFiles", id=KEPT, task="one")
    await api.check("listModelsOfRun", run=FINISHED)


async def live_runs(api):
    await api.check("startRun", {"workflow": "small", "params": {"p": samples.values(65_000)}})
    await api.check("startRuns", {"items": [{"workflow": "tasks30"}] * 500})
    for operation in ("cancelRuns", "deleteRuns"):
        await api.check(operation, workflow="tasks30", dry_run=True)
        await api.check(operation, workflow="tasks30")
    id = (await api.call("startRun", {"workflow": "wide"}))["id"]
    await begin_first_task(api, id)
    for operation in ("listLiveAttempts", "listWorkers", "getMetrics", "listPools"):
        await api.check(operation)
    await api.check("listQuotas", usage=True)
    await api.check("getDemand", group="default")
    await api.check("explainRun", id=id)
    body = {"command": ["x"] * 4096, "key": "ab" * 32}
    command = await api.call("startCommand", body, id=id, task="t0")
    await api.check("connectCommand", id=id, command=command["id"], switches=True)
    await api.check("openPort", {"port": 22998}, id=id, task="t0")
    await api.call("declareLost", id=id, task="t0")
    await api.call("pauseRun", id=id)
    await api.call("resumeRun", id=id)
    await api.check(
        "setTask", {"state": "SUCCEEDED", "value": samples.values(2**20)}, id=id, task="t1"
    )
    await api.call("cancelTask", id=id, task="t2")
    await api.check("deleteRun", id=id)


async def large_tasks(api):
    await begin_first_task(api, id := (await api.call("startRun", {"workflow": "large"}))["id"])
    for operation in ("getTask", "getTaskInputs", "getRenderedInputs"):
        await api.check(operation, id=id, task="t0")
    for operation in ("getRun", "listTasks", "explainRun"):
        await api.check(operation, id=id)
    await api.call("declareLost", id=id, task="t0")
    await api.call("cancelRun", id=id)


async def reruns(api):
    rerun = {"workflow": "wide", "like": FINISHED, "unfinished": True}
    await api.check("planRerun", rerun)
    await api.call("retryRun", id=FINISHED)
    await api.call("cancelRun", id=FINISHED)
    await api.check("startRun", rerun)
    await api.check("cancelRun", id=await api.node.start("wide"))


async def held_runs(api):
    execute(
        api, "INSERT INTO held_run SELECT id FROM run WHERE ended IS NULL AND workflow GLOB 'x*'"
    )
    execute(api, "UPDATE run SET state = 'PAUSED' WHERE id IN (SELECT run FROM held_run)")
    await api.check("listHeld")
    await api.call("decideHeld", {"all": True}, action="release")


async def approvals(api):
    action = {"type": "approve", "text": "x" * 2000}
    await publish(api, samples.with_options(samples.wide("asking", 100), action=action))
    for _ in range(10):
        id = await api.node.start("asking")
        waiting = execute(api, f"SELECT idx, opened FROM work WHERE run = '{id}'")
        decisions = tuple(Decision(id, *each, "go", "x" * 2000) for each in waiting)
        await api.backend.propose(DecideTasks(api.backend.clock.now(), api.node.epoch, decisions))
    await api.check("listQuestions", limit=1000)
    await api.check("getQuestion", id=id, task="t0")
    await api.check("answerTask", {"approve": True}, id=id, task="t0")


async def dynamic_calls(api):
    action = {"type": "python", "call": "flows:f"}
    tasks = [{"name": role, "action": action, "dynamic": role} for role in ("driver", "called")]
    await publish(api, {"name": "dynamic", "tasks": tasks})
    bearer = await begin_first_task(api, id := await api.node.start("dynamic"))
    calls = (NewCall(Call("called", "digest", 0), data=b"{}", size=2),) * 1000
    exchange = msgspec.msgpack.encode(Exchange(Changes(0, calls), 0, 0, False))
    await api.send("addCalls", exchange, bearer=bearer)
    await api.check(
        "addCalls", msgspec.msgpack.encode(Exchange(Changes(), 0, 0, False)), bearer=bearer
    )
    await api.node.finish(await api.node.begin(id, element_index(1, 0)), output=json_value(1))
    await api.check("getCallValue", number=0, bearer=bearer)
    await api.check("listCalls", id=id, limit=1000)
    data = bytes(16 << 20)
    await api.check("putCallArguments", data, hash=content_hash(data), bearer=bearer)


async def airflow(api):
    params = [
        {"name": "conf", "type": "json"},
        *({"name": name, "default": ""} for name in ("run_id", "logical_date")),
    ]
    dag = samples.wide("dag", 3000, airflow_rules=3, params=params)
    for task in dag["tasks"]:
        outlets = [{"uri": task["name"], "name": task["name"]}]
        task["airflow"] = {"file": "dag.py", "dag": "dag", "task": task["name"], "outlets": outlets}
    await publish(api, dag)
    await api.check("loginAsInAirflow", {"password": TOKEN})
    path = {"major": 2, "dag_id": "dag"}
    await api.call("triggerDagRun", {"dag_run_id": "r", "logical_date": None}, **path)
    ((id,),) = execute(api, "SELECT id FROM run WHERE workflow = 'dag'")
    multiply(
        api,
        "run",
        f"id = '{id}'",
        5000,
        id=run_ids(4),
        seq=counting(50_000),
        state="SUCCEEDED",
        ended=counting(1),
    )
    await api.check("listDagRuns", limit=1000, **path)
    await api.check("getDagRun", run_id="r", **path)
    await api.check("listTaskInstances", run_id="r", limit=1000, **path)
    await api.check("getTaskInstance", run_id="r", task_id="t1", **path)
    asset = (await api.call("listAssets", limit=1000))["assets"][0]
    await api.check("postAssetEvent", {"asset_id": asset["id"]})
    await api.check("postDatasetEvent", {"dataset_uri": asset["uri"]})
    bearer = await begin_first_task(api, id)
    for asked in (ReadStates(id), FindDags()):
        await api.check("answerAirflowTask", asked, bearer=bearer)


CASES = (reading_runs, live_runs, large_tasks, reruns, held_runs, approvals, dynamic_calls, airflow)
