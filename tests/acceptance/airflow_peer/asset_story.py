"""asset_story.py RESULT: plays `asset_cases.py` with the scheduler of Airflow 2 or 3."""

import json
import sys
from contextlib import ExitStack
from datetime import UTC, datetime
from pathlib import Path


def play(system, is_2, until):
    """Returns what the tasks of each run that events have started have seen."""

    def runs(dag):
        found = sorted(system.runs(dag).items())
        return [run for id, run in found if not id.startswith("scheduled")]

    def wait(dag, count):
        until(lambda: sum(x["state"] in ("success", "failed") for x in runs(dag)) >= count)

    def start(dag, day, count):
        assert system.trigger(dag, f"day_{day}", datetime(2025, 1, day, tzinfo=UTC))
        wait(dag, count)

    consumers = ["consumer", "starved", *([] if is_2 else ["report"])]
    for dag in consumers:
        system.resume(dag)
    start("producer", 1, 1)
    start("closer", 2, 1)
    wait("consumer", 1)
    system.resume("late")
    start("closer", 3, 2)
    for dag in ("late", *consumers[2:]):
        wait(dag, 1)
    return {dag: runs(dag) for dag in (*consumers, "late")}


if __name__ == "__main__":
    import scheduled_story
    from real_scheduler import HOME, IS_2, Airflow, cli, service

    def until(is_done):
        scheduled_story.until(is_done, lambda: f"see the logs in {HOME}")

    cli("dags", "reserialize")
    system = Airflow()
    system.resume("producer")
    system.resume("closer")
    with ExitStack() as services:
        if not IS_2:
            services.enter_context(service("api-server", "--host", "127.0.0.1"))
            until(lambda: "Uvicorn running" in (HOME / "api-server.log").read_text())
        services.enter_context(service("scheduler", "--skip-serve-logs"))
        Path(sys.argv[1]).write_text(json.dumps(play(system, IS_2, until)))
