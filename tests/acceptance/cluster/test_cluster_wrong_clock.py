"""Real servers with wrong clocks start nothing early, end nothing early, and are named."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from grampus.errors import Refused
from tests.acceptance import wrong_machine
from tests.support.processes import cluster
from tests.support.processes.node import until

pytestmark = pytest.mark.raft

HOUR = 3_600_000
CLOSE_DAY = "workflow: close_day\nschedule: {cron: '%M %H * * *'}\ntasks: {t: {shell: 'true'}}"
TRAIN = "workflow: train\ntimeout: 45m\ntasks: {t: {shell: 'sleep 900'}}"


class WrongSite(cluster.Site):
    def program(self, name: str) -> list[str]:
        return [sys.executable, wrong_machine.__file__, str(self.folder / f"{name}.json")]

    def set_faults(self, name: str, **faults: float) -> None:
        (self.folder / f"{name}.json").write_text(json.dumps(faults))


@pytest.fixture
def site(tmp_path: Path) -> Iterator[WrongSite]:
    made = WrongSite(tmp_path)
    try:
        yield made
    finally:
        made.end()


def test_a_wrong_clock_fires_no_tick_and_no_timeout(site: WrongSite, monkeypatch) -> None:
    site.set_faults("c", skew=-HOUR)
    site.set_faults("w", skew=HOUR)
    site.grow()
    monkeypatch.setattr(cluster, "COMMAND", site.program("w"))
    site.worker("w")
    with site.client(servers="c") as client:

        def listed() -> set[tuple[str, str]]:
            found = {(each.kind, each.subject) for each in client.health()}
            return {each for each in found if each[0] in ("clock_skew", "clock_held", "low_disk")}

        due = datetime.now(UTC) + timedelta(minutes=34)
        client.apply(site.write("close_day.yaml", due.strftime(CLOSE_DAY)))
        client.apply(site.write("train.yaml", TRAIN))
        run = client.submit("train").id
        until(lambda: listed() == {("clock_skew", "c"), ("clock_skew", "w")})
        with pytest.raises(Refused, match="its clock disagrees"):
            client.change_member("c", "transfer")

        site.set_faults("c", free=1 << 20)
        site.set_faults("w")
        until(lambda: "clock of server c" not in str(client.cluster().advice))
        until(lambda: ("low_disk", "c") in listed())
        assert ("clock_held", "c") not in listed()
        odd = site.leader()
        site.set_faults(odd, skew=HOUR)
        site.leader(among=site.others(odd))
        until(lambda: ("clock_skew", odd) in listed())
        assert not list(client.ticks("close_day"))
        assert client.tasks(run)[0].state == "RUNNING"

    site.servers[odd].process.terminate()
    with site.client(servers=site.others(odd)) as client:
        until(lambda: f"Server {odd} was shut down" in str(client.cluster().advice))
