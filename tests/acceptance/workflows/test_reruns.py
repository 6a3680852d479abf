"""Fix the code and continue, on a real node. The tests follow the advice that errors give."""

import json
import re
import shlex
from collections import Counter

import pytest

from grampus.errors import Refused
from tests.support.differential import plain_grampus
from tests.support.differential.edits import EDITS, generated_edit
from tests.support.differential.running import imported
from tests.support.examples import fresh_seeds
from tests.support.processes.node import Ground
from tests.support.waiting import until

pytestmark = pytest.mark.usefixtures("eager_forks")


@pytest.fixture(scope="module")
def ground(tmp_path_factory):
    ground = Ground(tmp_path_factory.mktemp("reruns"))
    with ground.up(slots=2):
        yield ground


HEAD = """
import grampus
from grampus import task, workflow

def log(text):
    with open(DIARY, "a") as diary:
        print(text, file=diary)
    return text

@task
def fetch(x):
    return log(f"fetch:{x}")

@task
def load(x):
    assert x != BAD
    return log(f"load:{x}")

@task
def report(x):
    log("report")
    return x

BAD = "bad"
"""


class Project:
    def __init__(self, ground, client, folder):
        self.ground, self.client, self.name = ground, client, folder.name
        self.path, self.diary = folder / "program.py", folder.parent / f"{folder.name}.diary"
        self.diary.touch()

    def start(self, source):
        source = f"DIARY = {str(self.diary)!r}\n{HEAD}{source}"
        self.path.write_text(source.replace("FLOW", self.name))
        self.edit()
        run = self.client.start(self.name, wait=True)
        self.calls()
        return run

    def edit(self, old="", new=""):
        assert old in self.path.read_text()
        self.path.write_text(self.path.read_text().replace(old, new))
        self.client.apply(self.path)

    def cli(self, *arguments, code=0):
        """Returns what the command says."""
        done = self.ground.cli(*arguments)
        assert done.returncode == code, done
        return done.stderr

    def fix(self):
        self.edit('BAD = "bad"', "BAD = None")

    def calls(self):
        """Returns the calls that have run since the last look."""
        lines = self.diary.read_text().splitlines()
        self.diary.write_text("")
        return sorted(lines)

    def rerun(self, run, *tasks, **options):
        return self.client.wait(self.client.rerun(run, tasks, **options).id, timeout=120)

    def retry(self, run, tasks):
        self.client.retry(run, tasks)
        return self.client.wait(run.id, timeout=120)

    def failures(self, run):
        return " ".join(task.reason for task in self.client.tasks(run) if task.state == "FAILED")

    def report(self, run):
        assert run.state == "SUCCEEDED", self.failures(run)
        names = {task.name for task in self.client.tasks(run)}
        return self.client.result(run, self.name if self.name in names else "report")


@pytest.fixture
def project(ground, tmp_path):
    with ground.client(timeout=60) as client:
        yield Project(ground, client, tmp_path)


def advised(text):
    return re.search(r"(?:add|--latest) --from ([^\s`]+)", str(text))[1].split(",")


def commands_in(text):
    """Returns the arguments of each command that a message advises."""
    return [shlex.split(each) for each in re.findall(r"(?:: +|^ +|`)grampus ([^`\n]*)", text, re.M)]


both_kinds = pytest.mark.parametrize("dynamic", [False, True], ids=["graph", "dynamic"])
in_turn = pytest.mark.rotates("dynamic")


@pytest.mark.rotates("seed", "dynamic")
@pytest.mark.parametrize("seed", range(2 * len(EDITS)))
@both_kinds
def test_a_rerun_equals_a_fresh_run_of_the_new_code(project, seed, dynamic):
    """Each kind of edit has two programs, and each of those a graph and a dynamic form."""
    compare_with_fresh_run(project, seed, dynamic)


@pytest.mark.more_seeds
@both_kinds
@pytest.mark.parametrize("seed", [10, *fresh_seeds(47)])
def test_more_generated_reruns(project, seed, dynamic):
    compare_with_fresh_run(project, seed, dynamic)


def test_identical_calls_keep_their_order_when_another_moves_before_them(project):
    compare_with_fresh_run(project, 64, dynamic=False)


def compare_with_fresh_run(project, seed, dynamic):
    old, new = generated_edit(seed)
    client, diary = project.client, str(project.diary)
    project.path.write_text(old.source(project.name, dynamic, diary))
    first = client.start(project.path, wait=True)
    finished = Counter(project.calls())
    project.path.write_text(new.source(project.name, dynamic, diary))
    client.apply(project.path)
    with imported(project.path, plain_grampus.__name__) as module:
        expected = getattr(module, project.name)()
    needed = Counter(project.calls())

    edited = [task.name for task in client.tasks(first) if task.name[0] == new.edited]
    run, selected, was_stopped = first, ["report", *edited], False
    for _ in range(8):
        try:
            run = project.rerun(run, *selected)
        except Refused as error:
            selected, was_stopped = selected + advised(error), True
            continue
        repeated = Counter(project.calls()) - (needed - finished)
        if selected == ["report"]:
            assert all(call.startswith("report") for call in repeated)
        if run.state == "SUCCEEDED":
            break
        selected, was_stopped = advised(project.failures(run)), True
    assert project.report(run) == expected
    if (kind := EDITS[seed % len(EDITS)]) in ("body", "reorder", "argument"):
        assert was_stopped == (kind == "argument")


@in_turn
@both_kinds
def test_results_follow_their_arguments(project, dynamic):
    run = project.start(f"""
@workflow(dynamic={dynamic})
def FLOW():
    return report({{r: load(fetch(r)) for r in ["eu", "uk", "us"]}})
""")
    project.edit('"eu", ', "")
    project.edit('f"fetch:{x}"', 'f"new:{x}"')
    like = "run", "start", "--like", run.id, "--from", "report"
    steps = json.loads(project.ground.cli(*like, "--dry-run", "-o", "json").stdout)["steps"]
    edited = {step["name"][:4] for step in steps if "its code was edited" in step["reason"]}
    assert (edited, project.calls()) == ({"fetc"}, [])
    again = project.client.run(project.ground.cli(*like, "--wait").stdout.split()[0])
    assert project.report(again) == {"uk": "load:fetch:uk", "us": "load:fetch:us"}
    assert (project.calls(), again.warnings) == (["report"], ())


@in_turn
@both_kinds
def test_a_retry_with_new_code_asks_about_the_results_of_the_old(project, dynamic):
    run = project.start(f"""
@workflow(dynamic={dynamic})
def FLOW():
    return report([fetch(1), load("bad")])
""")
    project.fix()
    project.edit('f"fetch:{x}"', 'f"new:{x}"')
    said = project.cli("run", "retry", run.id, "--latest", code=4)
    assert "--keep-results" in said
    assert project.report(project.rerun(run, *advised(said))) == ["new:1", "load:bad"]


@in_turn
@both_kinds
def test_only_failed_and_selected_elements_run(project, dynamic):
    run = project.start(f"""
@workflow(dynamic={dynamic}{"" if dynamic else ", on_failure='continue'"})
def FLOW():
    return report(load.map(["a", "bad", "c"]))
""")
    project.fix()
    assert any("was edited" in step.reason for step in project.client.plan_rerun(run).steps)
    expected = ["load:a", "load:bad", "load:c"]
    with pytest.raises(Refused, match=r"the code of load.* has changed"):
        project.rerun(run)
    fixed = project.rerun(run, keep_results=True)
    assert (project.report(fixed), project.calls()) == (expected, ["load:bad", "report"])
    third = project.rerun(project.rerun(fixed, "report"), "load.2")
    assert (project.report(third), project.calls()) == (expected, ["load:c", "report", "report"])
    assert project.report(project.retry(third, "load.0,load.1")) == expected
    assert project.calls() == ["load:a", "load:bad", "report"]
    with pytest.raises(Refused, match="Select what to rerun"):
        project.rerun(third)


@both_kinds
@pytest.mark.rotates("inner", "dynamic")
@pytest.mark.parametrize("inner", [False, True])
def test_sub_workflows_continue(project, dynamic, inner):
    run = project.start(f"""
@workflow(dynamic={inner}, name="FLOW_etl")
def etl(x: str):
    fetched = fetch(x)
    return load{"" if inner else ".options(after=fetched)"}(x)

@workflow(dynamic={dynamic}{"" if dynamic else ", on_failure='continue'"})
def FLOW():
    return report(etl.map(["a", "bad"]))
""")
    project.fix()
    (etl,) = (task.name for task in project.client.tasks(run) if task.name.endswith("etl"))
    plan = {step.name: step.action for step in project.client.plan_rerun(run).steps}
    assert plan[f"{etl}.1/fetch{'.0' * inner}"] == "reuse"
    fixed = project.rerun(run)
    expected = ["load:a", "load:bad"]
    assert (project.report(fixed), project.calls()) == (expected, ["load:bad", "report"])
    third = project.rerun(fixed, f"{etl}/load")
    assert (project.report(third), project.calls()) == (expected, [*expected, "report"])
    assert project.report(project.retry(third, f"{etl}.0/load")) == expected
    assert project.calls() == ["load:a", "report"]
    assert project.report(project.retry(third, f"{etl}.0")) == expected
    assert project.calls() == ["fetch:a", "load:a", "report"]


@pytest.mark.covered_by(
    "acceptance/workflows/test_reruns.py::test_a_repair_names_the_task_to_add_after_a_rename",
    "acceptance/workflows/test_reruns.py::test_the_advice_for_a_run_works",
)
@both_kinds
def test_a_renamed_task_is_not_repeated_unasked(project, dynamic):
    run = project.start(f"@workflow(dynamic={dynamic})\ndef FLOW(): return report(load(fetch(1)))")
    project.edit("load(", "store(")
    try:
        why = project.failures(run := project.rerun(run, "report"))
    except Refused as error:
        why = error
    assert (advised(why), project.calls()) == (["store"], [])
    assert project.report(project.rerun(run, "report", "store")) == "load:fetch:1"
    assert project.calls() == ["load:fetch:1", "report"]


@in_turn
@both_kinds
def test_selected_tasks_bypass_the_cache(project, dynamic):
    run = project.start(f"""
import os

@task(cache=True)
def draw():
    return os.urandom(8).hex()

@workflow(dynamic={dynamic})
def FLOW():
    return report(draw())
""")
    assert project.report(project.client.start(project.name, wait=True)) == project.report(run)
    assert project.report(project.rerun(run, "draw")) != project.report(run)


def test_a_dynamic_run_takes_changed_params(project):
    run = project.start("@workflow(dynamic=True)\ndef FLOW(x: int = 1): fetch(0); return report(x)")
    again = project.client.start_like(run, "report", {"x": 2}, wait=True)
    assert (project.report(again), project.calls()) == (2, ["report"])
    assert again.warnings == ()


def test_calls_after_a_new_selected_task_run_again(project):
    run = project.start("@workflow(dynamic=True)\ndef FLOW(): fetch(1); return report(2)")
    project.edit("fetch(1);", "fetch(1); load(3);")
    assert project.report(project.rerun(run, "load")) == 2
    assert project.calls() == ["load:3", "report"]


def test_times_handled_failures_and_futures_are_reused(project):
    run = project.start("""
@workflow(dynamic=True)
def FLOW():
    stamped = load(fetch.submit(grampus.now().isoformat()))
    try:
        load("bad")
    except AssertionError:
        fetch("backup")
    return report(stamped)
""")
    project.fix()
    project.edit("    stamped =", "    grampus.sleep('1ms')\n    stamped =")
    assert project.report(project.rerun(run, "report", keep_results=True)) == project.report(run)
    assert project.calls() == ["report"]


def test_a_rerun_that_fails_early_still_knows_what_was_finished(project):
    run = project.start("""
@workflow(dynamic=True)
def FLOW():
    fetch(1)
    try:
        return load("bad")
    finally:
        fetch("unlock")
""")
    project.edit("    fetch(1)", "    1 / 0; fetch(1)")
    with pytest.raises(Refused, match="may have undone") as raised:
        project.rerun(run)
    broken = project.rerun(run, *advised(raised.value))
    project.edit("1 / 0; ", "")
    project.fix()
    assert project.report(project.rerun(broken)) == "load:bad"
    assert project.calls() == ["fetch:unlock", "load:bad"]


def test_a_cancelled_run_continues_once_in_a_new_one(project):
    project.start("@workflow(dynamic=True)\ndef FLOW(n: int = 0): fetch(1); grampus.sleep(f'{n}h')")
    client, cli = project.client, project.ground.cli
    run = client.start(project.name, {"n": 1})
    until(lambda: len(list(client.calls(run))) == 2)
    assert "is still RUNNING" in client.plan_rerun(run).obstacle
    client.wait(client.cancel(run.id))
    project.edit("{n}h", "{n}ms")
    advice = cli("run", "retry", run.id).stderr.partition("grampus ")[2].split()
    first, second = (cli(*advice, "--key", "once").stdout.strip() for _ in range(2))
    assert first == second != run.id
    assert (client.wait(first).state, project.calls()) == ("SUCCEEDED", ["fetch:1"])


def publish(project, suffix, schedule, wait=None):
    name = project.name + suffix
    tasks = {"use": {"shell": f"echo {suffix} >> {project.diary}"}}
    for number, other in enumerate(wait or ()):
        tasks[f"w{number}"] = {"wait": {"after": project.name + other}}
        tasks["use"].setdefault("after", []).append(f"w{number}")
    path = project.path.with_name("other.yaml")
    path.write_text(json.dumps({"workflow": name, "schedule": schedule, "tasks": tasks}))
    project.client.apply(path)
    return name


@in_turn
@both_kinds
def test_a_repair_covers_dates_and_dependents(project, dynamic):
    client, cron, day = project.client, "0 0 29 2 *", "2024-02-29"
    body = "def FLOW(x: str = 'a'):\n    report(load(fetch(x)))"
    project.start(f"@workflow(dynamic={dynamic}, schedule={cron!r})\n{body}")
    client.wait(client.start(project.name, {"x": "own"}, tick=day).id, timeout=120)
    follower = publish(project, "b", {"after": [project.name]})
    for name in (follower, publish(project, "c", cron, wait=["", "b"])):
        client.wait(client.start(name, tick=day).id, timeout=120)
    project.calls()
    project.fix()

    def repair(*more):
        span = "--from", "2020-01-01", "--to", day, "--task", "load", "--dependents", "--wait"
        return project.ground.cli("backfill", "start", project.name, *span, *more)

    refused = repair().stderr
    assert re.search("reuse +fetch", refused), refused
    skip, whole = (x.split() for x in re.findall(r"add (--without-run \w+)", refused)[:2])
    done = repair(*skip)
    assert done.returncode == 0, done
    assert project.diary.read_text().split() == ["load:fetch:own", "report", "b", "c"]
    assert "already repaired" in repair(*skip).stderr
    project.calls()
    last = next(iter(client.runs(workflow=project.name))).id
    rerun = ["start", "--like"] if dynamic else ["retry"]
    done = project.ground.cli("run", *rerun, last, "--from", "report", "--dependents")
    for command in re.findall("afterwards: grampus (.*)", done.stderr):
        assert project.ground.cli(*command.split()).returncode == 0
    assert project.diary.read_text().split() == ["report", "b", "c"], done
    done = repair(*whole)
    assert done.returncode == 0, done
    assert "fetch:a" in project.calls()
    assert "nothing to do" in repair(*whole).stderr


@in_turn
@both_kinds
def test_a_repair_names_the_task_to_add_after_a_rename(project, dynamic):
    day, body = "2024-02-29", "def FLOW():\n    report(fetch(1))"
    project.start(f"@workflow(dynamic={dynamic}, schedule='0 0 29 2 *')\n{body}")
    project.client.wait(project.client.start(project.name, tick=day).id, timeout=120)
    project.calls()
    project.edit("fetch", "pull")
    command = "backfill", "start", project.name, "--from", day, "--to", day, "--task", "report"
    text = project.ground.cli(*command, "--wait").stderr
    if dynamic:
        text = project.failures(project.client.backfills.show("last").failures[0].run)
    assert project.calls() == []
    done = project.ground.cli(*command, *re.search(r"add (--task \w+)", text)[1].split(), "--wait")
    assert (done.returncode, project.calls()) == (0, ["pull:1", "report"]), done


def test_the_advice_for_a_run_works(project):
    cli, client = project.cli, project.client
    run = project.start("""
@workflow(on_failure="continue")
def FLOW(x: str = "a"):
    return report([fetch(x), load.map(["a", "bad"])])
""")
    *_, retry, latest = commands_in(cli("run", "wait", run.id, code=1))
    project.fix()
    assert latest in commands_in(cli(*retry, "--wait", code=1))
    project.calls()
    cli(*latest, "--keep-results", "--wait")
    assert project.calls() == ["load:bad", "report"]

    # The first run has been replaced, so it must not load again.
    for command in (retry, latest):
        (show,) = commands_in(cli(*command, code=4))
    cli(*show)
    (newest,) = commands_in(cli(*latest, "--from", "report", code=4))
    cli(*newest, "--wait")
    assert project.calls() == ["report"]

    like = "run", "start", "--like", client.run("last").id, "--wait"
    task = re.search(r"use --from (\w+)", cli(*like, "--from", "load.7", code=6))[1]
    refused = cli(*like, "--from", task, "-p", "x=b", code=4)
    cli(*like, "--from", task, "-p", "x=b", re.search(r"pass (--[\w-]+)", refused)[1])
    assert project.calls() == ["load:a", "load:bad", "report"]
    cli(*like, "--from", task, "-p", "x=b", "--from", *advised(refused))
    assert project.calls() == ["fetch:b", "load:a", "load:bad", "report"]

    project.edit('on_failure="continue"', "dynamic=True")
    (start_over,) = commands_in(cli(*like, "--from", "report", code=4))
    cli(*start_over, "--wait")
    project.calls()
    project.edit("fetch(x), ", "fetch(x + x), ")
    stopped = cli("run", "retry", "last", "--latest", "--from", "report", "--wait", code=1)
    assert project.calls() == []
    cli(*commands_in(project.failures(client.run("last")))[0], "--wait")
    assert "fetch:aa" in project.calls(), stopped


def test_the_advice_for_a_failed_backfill_continues_its_runs(project):
    body = "def FLOW():\n    report(load.options(after=fetch(1))('bad'))"
    project.start(f"@workflow(schedule='0 0 29 2 *')\n{body}")
    span = "--from", "2020-01-01", "--to", "2024-12-31"
    retry, from_failure = commands_in(
        project.cli("backfill", "start", project.name, *span, "--wait", code=1)
    )
    project.calls()
    project.edit("report(x):", "report(x):\n    1 / 0")
    project.fix()
    _, again = commands_in(project.cli(*from_failure, "--wait", code=1))
    assert project.calls() == ["load:bad"] * 2

    # The old code must not run again, even though its repair has failed.
    project.edit("\n    1 / 0", "")
    project.cli(*retry, "--wait", code=1)
    runs = project.client.runs(workflow=project.name)
    assert [len(project.client.task(run, "load").attempts) for run in runs] == [1] * 5
    project.cli(*again, "--wait")
    assert project.calls() == ["report"] * 2
    assert "nothing to do" in project.cli(*again)


def test_the_plan_of_a_file_publishes_nothing(project):
    run = project.start("""
@workflow(name="FLOW_etl")
def etl():
    return load(fetch(1))

@workflow
def FLOW():
    return report([fetch(2), etl()])
""")
    (etl,) = (task.name for task in project.client.tasks(run) if task.name.endswith("etl"))
    source = project.path.read_text().replace("fetch:{x}", "new:{x}")
    project.path.write_text(source.replace("load(fetch(1))", "report(load(fetch(1)))"))
    like = "run", "start", f"{project.path}:{project.name}", "--like", run.id, "--dry-run"
    for trial in ([], ["--trial"]):
        done = project.ground.cli(*like, *trial, "--from", f"{etl}/report", "-o", "json")
        assert done.returncode == 0, done.stderr
        steps = {step["name"]: step for step in json.loads(done.stdout)["steps"]}
        assert "its code was edited" in steps["fetch"]["reason"]
        assert [steps[f"{etl}/{name}"]["action"] for name in ("load", "report")] == ["reuse", "run"]
    assert project.client.workflow(project.name).version == run.version
    assert project.client.run("last").id == run.id


@pytest.mark.rotates("send")
@pytest.mark.parametrize("send", ["send_event('FLOW', {})", "submit('FLOWb')"])
def test_runs_that_a_task_has_started_are_rerun_once(project, send):
    client, name = project.client, publish(project, "b", {"event": project.name})
    run = project.start(f"""
@task
def notify():
    grampus.Client().{send}

@workflow
def FLOW():
    notify()
    return report(1)
""")

    def repair(task):
        """Returns the number of runs of the other workflow afterwards."""
        newest = next(iter(client.runs(workflow=project.name)))
        for each in until(lambda: list(client.runs(workflow=name))):
            client.wait(each.id, timeout=120)
        assert [each.workflow for each in client.plan_rerun(newest, task).dependents] == [name]
        said = project.cli("run", "retry", newest.id, "--latest", "--from", task, "--dependents")
        project.cli(*commands_in(said)[0])
        return len(list(client.runs(workflow=name)))

    assert run.state == "SUCCEEDED", project.failures(run)
    assert [repair(task) for task in ("report", "report", "notify")] == [2, 3, 4]
    assert client.backfills.show("last").passed == 1


def test_a_dynamic_call_resumes_from_its_checkpoints_unless_it_is_selected(project):
    run = project.start("""
import os, pathlib

@task(checkpoints=True)
def fit(x):
    steps = pathlib.Path(os.environ["GRAMPUS_CHECKPOINTS"], "steps")
    with steps.open("a") as file:
        file.write(x)
    assert x != BAD
    return steps.read_text()

@workflow(dynamic=True)
def FLOW():
    return [fit("a"), fit("bad")]
""")
    project.fix()
    project.edit('fit("a"), ', "")
    fixed = project.rerun(run, keep_results=True)
    assert project.report(fixed) == ["badbad"]
    assert project.report(project.rerun(fixed, "fit")) == ["bad"]


def test_futures_count_as_arguments_by_their_results(project):
    run = project.start("""
@workflow(dynamic=True)
def FLOW():
    return report([load(fetch.submit(r)) for r in ["eu", "uk"]])
""")
    project.edit('["eu", "uk"]', '["uk"]')
    assert project.report(project.rerun(run, "report")) == ["load:fetch:uk"]
    assert project.calls() == ["report"]
