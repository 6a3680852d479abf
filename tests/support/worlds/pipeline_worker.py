"""Runs the steps of `pipelines.py` for a `WholeLeader`."""

from __future__ import annotations

from datetime import UTC, datetime

from grampus.datasets.partition_layout import Tree, Writer, plan_layout
from grampus.domain.datasets.options import uses_of
from grampus.domain.datasets.partitions import decode_partitions
from grampus.domain.run import AttemptState
from grampus.scheduler.workers.given_datasets import read_assigned
from tests.support.worlds.datasets_site import change
from tests.support.worlds.pipelines import (
    WHOLE,
    below,
)


def as_text(rows):
    return " ".join(map(str, rows))


def as_rows(text):
    return tuple(map(int, text.split()))


class Worker:
    """Does for an attempt what a worker and the task would."""

    def __init__(self, site, flows, source):
        self.site, self.source = site, source
        self.steps = {
            (flow.name + "_inner" * flow.calls, step.table): step
            for flow in flows
            for step in flow.steps
        }
        #: The workflow and tick of each attempt that has ended.
        self.ended = []

    def fail(self, key, error="bad luck"):
        del self.site.attempts[key]
        self.site.report_on(key, state=AttemptState.FAILED, error=error)
        self.site.lead()

    def finish(self, key):
        site, order = self.site, self.site.attempts[key]
        graph, run = site.graph_of(order.run), site.queries().run(order.run)
        assigned = read_assigned(site.queries(), graph, order.run, order.index)
        if assigned.refusal:
            return self.fail(key, assigned.refusal)
        task, tick = graph.task(order.index), datetime.fromtimestamp(run.tick / 1000, UTC)
        self.ended.append((run.workflow, tick))
        given, inputs = {each.key: each for each in assigned.given}, []
        for use in uses_of(task):
            found = self.files(given[use.key], assigned.new_blobs)
            if use.is_write:
                write, target, existing = use, given[use.key], found
            else:
                inputs += found.values()
        step = self.steps[run.workflow, write.dataset]
        made = step.make(tick, inputs, self.source)
        if step.writes is WHOLE:
            del site.attempts[key]
            site.report_on(key, change(as_text(made[""]), step.table))
            return site.lead()
        if task.map:
            made = {name: made[name] for name in below(made, target.selectors)}
        base = {} if write.replaces else existing
        folder = dict(base)
        for name, rows in made.items():
            folder[name] = folder.get(name, ()) + rows
        tree = Tree({f"{name}/rows": 1 for name, rows in folder.items() if rows}, list(folder))
        writer = Writer(target.selectors, write.replaces, target.depth, target.names_folders)
        layout = plan_layout(tree, writer, existing)
        left = {name: folder.get(name, ()) for name in layout.paths}
        changes = {name: as_text(x) for name, x in left.items() if x != base.get(name)}
        site.succeed(key, changes | dict.fromkeys(layout.deleted), step.table, layout.depth)

    def files(self, given, blobs):
        if (listed := given.partitions) is None:
            return {"": as_rows(given.content.data.decode())} if given.content else {}
        partitions = decode_partitions(listed.data or blobs[listed.hash])
        return {each.name: as_rows(self.site.text_of(each)) for each in partitions}
