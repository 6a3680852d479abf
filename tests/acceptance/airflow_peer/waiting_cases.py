"""DAGs whose tasks wait, for Airflow 2 and 3. They share the folder $MARKS with the test."""

import asyncio
import datetime as dt
import os
from pathlib import Path

from airflow.triggers.base import BaseTrigger, TriggerEvent

try:
    from airflow.sdk import DAG, BaseOperator, BaseSensorOperator, Variable, task
except ImportError:
    from airflow import DAG
    from airflow.decorators import task
    from airflow.models import BaseOperator, Variable
    from airflow.sensors.base import BaseSensorOperator

MARKS = Path(os.environ["MARKS"])
MANUAL = {"schedule": None, "start_date": dt.datetime(2026, 1, 1)}


def note(name, line):
    with open(MARKS / name, "a") as file:
        print(line, file=file)


class JobTrigger(BaseTrigger):
    def __init__(self, job, token):
        super().__init__()
        self.job, self.token = job, token

    def serialize(self):
        return "waiting_cases.JobTrigger", {"job": self.job, "token": self.token}

    async def run(self):
        print("logging in with", self.token, flush=True)
        note(self.job, "watched")
        while not (MARKS / f"{self.job}.done").exists():  # noqa: ASYNC110
            await asyncio.sleep(0.1)
        yield TriggerEvent({"length": len(self.token)})

    async def cleanup(self):
        """Airflow 2 has no `on_kill`, so its triggers look at the state of their task."""
        if getattr(self.task_instance, "current_state", str)() == "failed":
            note(self.job, "killed")

    async def on_kill(self):
        note(self.job, "killed")


class Job(BaseOperator):
    def execute(self, context):
        note(self.task_id, "submitted")
        context["ti"].xcom_push("job", 17)
        trigger = JobTrigger(self.task_id, Variable.get("api_secret"))
        self.defer(trigger=trigger, method_name="collect", kwargs={"took": dt.timedelta(days=2)})

    def collect(self, context, event, took):
        ti = context["ti"]
        return [ti.xcom_pull(self.task_id, key="job"), ti.try_number, took.days, event["length"]]


class Counting(BaseSensorOperator):
    pokes = 0

    def poke(self, context):
        self.pokes += 1
        note(self.task_id, "poked")
        return self.pokes > 2 and (MARKS / "delivered").exists()


class Flaky(BaseSensorOperator):
    """Its second poke raises. From then on, it reports since when its timeout counts."""

    def poke(self, context):
        note("flaky", "poked")
        count = len((MARKS / "flaky").read_text().split())
        if count == 2:
            raise RuntimeError("on purpose")
        return count == 4

    def _get_next_poke_interval(self, started_at, *more):
        note("since", f"{started_at.timestamp()} {dt.datetime.now().timestamp()}")
        return 0


class Delivered(BaseSensorOperator):
    def poke(self, context):
        note("pokes", self.task_id)
        return (MARKS / "delivered").exists()


for name in ("survives", "cancelled"):
    with DAG(name, **MANUAL):
        Job(task_id=name, pool="one")

with DAG("sensors", **MANUAL):
    Counting(task_id="counting", poke_interval=0.1)
    Flaky(task_id="flaky", mode="reschedule", retries=1, retry_delay=dt.timedelta(0))

with DAG("delivery", **MANUAL):
    task(task_id="deliver", pool="one")(lambda: (MARKS / "delivered").touch())()

with DAG("crowd", max_active_tasks=64, **MANUAL):
    for number in range(34):
        Delivered(task_id=f"file_{number}", poke_interval=1)
