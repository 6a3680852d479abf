"""home_story.py RESULT: runs `home_cases` before and after a deployment, with real Airflow."""

import json
import sys
import time
from datetime import UTC, datetime
from pathlib import Path


def play(system, deploy):
    """`system` is as in `scheduled_story`. `deploy` takes a file's name and its new text."""

    def finish(dag, id):
        for _ in range(3000):
            if (run := system.runs(dag)[id])["state"] in ("success", "failed"):
                return {name: task["value"] for name, task in run["tasks"].items() if task["value"]}
            time.sleep(0.2)
        raise TimeoutError(run)

    assert system.trigger("watching", "long", datetime(2024, 1, 1, tzinfo=UTC))
    assert system.trigger("files", "first", datetime(2024, 1, 1, tzinfo=UTC))
    first = finish("files", "first")
    deploy("dbt/model.sql", "select 2")
    assert system.trigger("files", "second", datetime(2024, 1, 2, tzinfo=UTC))
    return [first, finish("files", "second"), finish("watching", "long")]


if __name__ == "__main__":
    from real_scheduler import HOME, Airflow, cli, scheduling

    cli("dags", "reserialize")
    for dag in ("files", "watching"):
        Airflow().resume(dag)
    with scheduling():
        result = play(Airflow(), lambda name, text: (HOME / name).write_text(text))
    Path(sys.argv[1]).write_text(json.dumps(result))
