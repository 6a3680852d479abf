"""What runs throughout a rolling upgrade: a task, a service, a lock, and a pipeline that the
previous release has published."""

import httpx

from tests.promises.analytics import succeeded
from tests.promises.make_folders import SERVICE

#: Each date of `catch` also adds a late row to the day before.
PIPELINE = """
workflow: catch
schedule: {cron: "0 2 * * *", paused: true}
tasks:
  load:
    shell: |
      mkdir -p fish/day={{ tick.date }} fish/day={{ tick.yesterday }}
      echo cod{{ tick.day }} > fish/day={{ tick.date }}/rows.csv
      echo late >> fish/day={{ tick.yesterday }}/rows.csv
    writes: {"fish/*": fish}
---
workflow: own_day
schedule: {after: catch, paused: true}
tasks:
  report:
    shell: echo rows=$(cat fish/*/rows.csv) >> $GRAMPUS_OUTPUT
    reads: {"fish/day={{ tick.date }}": fish}
---
workflow: all_days
schedule: {after: catch, paused: true}
tasks:
  report: {shell: "true", reads: {fish@latest: fish}}
---
workflow: long
tasks:
  wait: {shell: 'until [ -e "$TMPDIR/upgraded" ]; do sleep 0.2; done'}
"""


def tick(day):
    return f"2026-03-{day:02}T02:00"


def report(client, day):
    run = succeeded(client, client.start("own_day", tick=tick(day)))
    return client.result(run, "report")["rows"]


class RollingWork:
    def __init__(self, site, client, released):
        """`client` has to stay open, and `released` is the command of the release."""
        self.site, self.client, self.day = site, client, 1
        today, site.base_command = site.base_command, released
        for noun, text in ("workflow", PIPELINE), ("service", SERVICE):
            done = site.cli(noun, "apply", str(site.write(f"rolling_{noun}.yaml", text)))
            assert done.returncode == 0, done.stderr
        site.base_command = today
        self.long = client.submit("long").id
        self.replica = client.service("files").wait(timeout=60).members[0].run
        self.load = client.start("catch", tick=tick(1))

    def check_and_load(self):
        """Call it before each server stops. It leaves a load running."""
        client = self.client
        succeeded(client, self.load)
        if self.day > 1:
            assert report(client, self.day - 1) == f"cod{self.day - 1} late"
        succeeded(client, client.start("all_days", tick=tick(self.day)))
        self.day += 1
        self.load = client.start("catch", tick=tick(self.day))

    def check_after_the_raise(self):
        client = self.client
        succeeded(client, self.load)
        assert report(client, 1) == "cod1 late"
        succeeded(client, client.start("all_days", tick=tick(1)))
        fix = self.site.folder / "fix/day=2026-03-02"
        fix.mkdir(parents=True)
        (fix / "rows.csv").write_text("eel\n")
        client.datasets.put("fish/day=2026-03-02", fix.parent)
        assert [each.tick.day for each in client.ticks("own_day") if each.outdated] == [2]

        (self.site.tmp / "upgraded").touch()
        assert client.wait(self.long, 60).state == "SUCCEEDED"
        assert len(client.task(self.long, "wait").attempts) == 1
        service = client.service("files")
        (replica,) = service.wait(timeout=60).members
        assert (replica.run, replica.attempt) == (self.replica, 1)
        assert httpx.get(service.url, headers=service.headers(), timeout=30).text == "hello\n"
