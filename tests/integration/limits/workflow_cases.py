"""Cases for definitions, schedules and events."""

from grampus.ids import content_hash
from tests.integration.api_node import shell
from tests.integration.limits import samples

#: The middle sizes find work that is too large for the server, yet stays there.
SIZES = ("tasks30", "tasks100", "tasks300", "tasks1000")


async def reading_workflows(api):
    await api.check("listWorkflows")
    await api.check("listWorkflows", view="brief")
    await api.check("listWorkflows", tag="label1")
    await api.check("searchWorkflows", q="x", limit=100)
    await api.check("listVersions", name="x1", limit=1000)
    for name in (*SIZES, "wide", "large"):
        await api.check("getWorkflow", name=name)
        await api.check("getGraph", name=name)
        await api.check("getGrid", name=name, runs=200)
        await api.check("getGrid", name=name, runs=200, by="tick")
        await api.check("getPackages", name=name)
    for name in SIZES:
        await api.check("getDefinitionText", name=name)
        await api.check("getDiff", name=name)
    await api.check("getDiff", name="project")
    await api.check("listSourceFiles", name="project")
    await api.check("getSourceFile", name="project", path="f1.py")


async def bundles(api):
    for data in (bytes(64 << 20), samples.archive(10_000)):
        await api.call("putBundle", data, hash=(hash := content_hash(data)))
        await api.check("hasBundle", hash=hash)
        await api.check("listBundleFiles", hash=hash)


async def schedules(api):
    await api.check("listSchedules", limit=1000)
    await api.check("upcomingTicks")
    await api.check("nextTicks", name="small", count=100)
    await api.check("listTicks", name="small", limit=1000)
    await api.check("listDates", limit=1000)
    await api.check("getCalendar", name="small", year=1970)
    for operation in (
        "getSchedule",
        "pauseSchedule",
        "resumeSchedule",
        "replayEvents",
        "discardEvents",
    ):
        await api.check(operation, name="small")
    await api.check("trustClock")


async def backfills(api):
    years = {"workflow": "small", "first": "2010-01-01", "last": "2020-12-31"}
    await api.check("previewBackfill", years)
    await api.check("previewBackfill", years | {"last": "2010-01-15", "from_failure": True})
    await api.check("acceptOutdated", years)
    missing = {"first": "2008-01-01", "last": "2008-12-31", "only": "missing"}
    await api.check("acceptOutdated", years | missing)
    id = (await api.call("startBackfill", years))["id"]
    await api.check("listBackfills", limit=1000)
    await api.check("getBackfill", id=id)
    await api.check("steerBackfill", id=id, action="cancel")


async def events(api):
    event = samples.values(4 << 20)
    token = (await api.call("putHook", {}, name="hook"))["token"]
    await api.check("listHooks")
    await api.check("sendHook", event, name="hook", bearer=token)
    first = (await api.call("publishEvent", event, topic="t"))["event"]
    for _ in range(5):
        await api.call("publishEvent", ["x" * 4_000_000], topic="t")
    await api.check("followTopic", topic="t", after=first - 1, pieces=7)
    await api.check("listListeners", topic="t")
    await api.check("deleteHook", name="hook")


async def changing_workflows(api):
    await api.check("recordOrigin", {"checkout": {"commit": "a" * 40}}, name="large", version=1)
    await api.check("rollBackWorkflow", {"version": 1}, name="wide")
    for operation in ("pauseWorkflow", "resumeWorkflow", "refreshPackages", "deleteWorkflow"):
        await api.check(operation, name="large")


async def publishing(api):
    await api.check("applyWorkflow", {"definition": samples.large("new_large")})
    for count in 30, 200, 1000:
        definition = shell("sized", *(f"t{n}" for n in range(count)))
        await api.check("applyWorkflow", {"definition": definition})
    for name in "tasks1000", "wide":  # A small request, with a long difference.
        await api.check("planDeployment", {"items": [{"definition": shell(name)}]})
    await api.check("startTrial", {"definition": samples.wide("tried")})
    items = [{"definition": shell(f"new{n}")} for n in range(5000)]
    await api.check("applyWorkflows", {"items": items})


async def deployments(api):
    def project(task):
        return {
            "source": "repo",
            "items": [{"definition": shell(f"d{n}", task)} for n in range(5000)],
        }

    await api.check("planDeployment", project("a"))
    await api.call("deploy", project("a"))
    await api.call("deploy", project("b"))
    number = (await api.call("getSource", name="repo"))["number"]
    await api.check("rollBackDeployment", {"after": number}, name="repo")


async def project_pauses(api):
    schedule = {"schedule": {"cron": "0 0 1 1 *"}}
    items = [{"definition": shell(f"p{n}", "a") | schedule} for n in range(5000)]
    await api.call("deploy", {"source": "planned", "items": items})
    await api.check("pauseProject", name="planned")
    await api.check("resumeProject", name="planned")


CASES = (
    reading_workflows,
    bundles,
    schedules,
    backfills,
    events,
    changing_workflows,
    publishing,
    deployments,
    project_pauses,
)
