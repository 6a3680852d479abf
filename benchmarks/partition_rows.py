"""What partitions cost the ledger: one more in a large table, and each `apply` at the limit."""

from __future__ import annotations

import time
from contextlib import contextmanager
from statistics import median

import msgspec

from grampus.domain.datasets.partition_names import MAX_PARTITIONS
from grampus.domain.workflow import Schedule, Task
from grampus.ledger.datasets.commands import DeleteDataset
from grampus.ledger.runs.commands import CancelRun
from tests.support.worlds.table_site import ITEM, TODAY, TableSite, reads, writes

MONTH, PATTERN = "day={{ params.month }}", "day=*{{ params.date }}"


class TimedSite(TableSite):
    """Records the processor time of each entry, and whether a server applies it on its loop."""

    def __init__(self) -> None:
        self.entries: list[tuple[float, bool]] = []
        super().__init__()

    def params_of(self, date):
        return super().params_of(date) | {"month": list(range(date - 29, date + 1))}

    def propose(self, *commands):
        is_light = self.ledger.is_light([*map(msgspec.msgpack.encode, commands)])
        began = time.process_time()
        answers = super().propose(*commands)
        self.entries.append((time.process_time() - began, is_light))
        return answers

    @contextmanager
    def longest(self, what: str):
        self.entries.clear()
        yield
        seconds, is_light = max(self.entries)
        print(f"{what:<52}{1000 * seconds:6.0f} ms{', on the loop' if is_light else ''}")


def days(count: int, text: str) -> dict[str, str]:
    return {f"day={day}": f"{text}{day}" for day in range(count)}


def add_one(site: TimedSite, date: int) -> tuple[int, float]:
    rows = site.db.value("SELECT total_changes()")
    site.entries.clear()
    site.play("load", date, {f"day={date}": f"new{date}"})
    site.tidy()
    cost = site.db.value("SELECT total_changes()") - rows, sum(x for x, _ in site.entries)
    site.drop(f"day={date}")
    return cost


def compare_sizes(what: str, *readers: Task) -> None:
    """The last 1,000 dates of each table have run these readers, under the rules of format 3."""
    sites = {10: TimedSite(), 5_000: TimedSite()}
    for count, site in sites.items():
        site.publish("load", writes(TODAY))
        for date in range(1, count + 1):
            site.play("load", date, {f"day={date}": f"old{date}"})
        if readers:
            site.publish("report", *readers)
            for date in range(max(1, count - 999), count + 1):
                site.play("report", date, *[None] * len(readers))
        site.tidy()
    rounds = [[add_one(site, date) for site in sites.values()] for date in range(6_000, 6_080)]
    for at, unit in enumerate(("rows", "time")):
        ratio = median(large[at] / small[at] for small, large in rounds)
        print(f"adding one to 5,000 against 10, {what}: {ratio:.2f} times the {unit}")


def with_many_readers() -> None:
    site, dates = TimedSite(), range(2_001, 3_001)
    site.publish("load", writes("*"))
    site.publish("report", reads(MONTH), reads(PATTERN, name="pattern"))
    site.play("load", 1, days(MAX_PARTITIONS, "a"))
    for date in dates:
        site.play("report", date, None, None)
    with site.longest("replace all, which 1,000 dates have read 31 times"):
        site.play("load", 2, days(MAX_PARTITIONS, "b"))
    assert len(site.outdated()) == len(dates)


def at_the_limit() -> None:
    site, after = TimedSite(), Schedule(after=("load",))
    site.publish("load", writes("*"))
    site.publish("audited", writes("*"), reads(), atomic=True)
    site.publish("all", reads(), schedule=after)
    site.publish("each", reads(ITEM, map=list(range(2_000)), max_parallel=1), schedule=after)
    print(f"the longest entry with {MAX_PARTITIONS:,} partitions")
    with site.longest("create all"):
        site.play("load", 1, days(MAX_PARTITIONS, "a"))
    site.play("all", 1, None)
    with site.longest("replace all, four times"):
        for date in range(2, 6):
            site.play("load", date, days(MAX_PARTITIONS, f"b{date}."))
    reader = site.play("all", 1)
    run = site.play("audited", 1, days(MAX_PARTITIONS, "c"))
    with site.longest("publish all"):
        site.end(run)
    began = time.process_time()
    site.seen(reader)
    print(f"{'assign all to the first date (no entry)':<52}", end="")
    print(f"{1000 * (time.process_time() - began):6.0f} ms")
    with site.longest("end a reader of all that has missed that"):
        site.end(reader)
    with site.longest("start a map of the first date"):
        reader = site.play("each", 1)
    site.do(CancelRun(site.now, reader, "ann"))
    site.lead()
    with site.longest("undo all"):
        site.undo(run)
    with site.longest("go back by a pattern"):
        site.take_back(1, "day=*")
    with site.longest("drop all"):
        site.drop("day=*")
    with site.longest("add all without a date"):
        site.play("load", site.now, {f"n={n}": str(n) for n in range(MAX_PARTITIONS)})
    site.go_back(2, "sales")
    with site.longest("expire"):
        site.expire_all("sales")
        site.tidy()
    with site.longest("delete the dataset"):
        assert site.do(DeleteDataset(site.now, "sales")) > 0
        site.tidy()


def main() -> None:
    compare_sizes("with expiry")
    compare_sizes("after 1,000 dates have read it", reads(MONTH), reads(PATTERN, name="pattern"))
    at_the_limit()
    with_many_readers()


if __name__ == "__main__":
    main()
