"""The command line of a server that says how many replicas are in memory after each start, and how
many schedulers in each round of retention."""

import gc
import sys
import weakref

from grampus.cli.main import main
from grampus.consensus.raft.replica import RaftReplica
from grampus.scheduler import retention
from grampus.scheduler.core.scheduler import Scheduler
from grampus.system import garbage_collector


def counting(kind, name, function):
    """Returns `function`, which now also prints the number of instances of `kind`."""
    instances, construct = weakref.WeakSet(), kind.__init__

    def construct_and_remember(self, *arguments, **options):
        construct(self, *arguments, **options)
        instances.add(self)

    def call_and_count(*arguments, **options):
        result = function(*arguments, **options)
        gc.disable()  # Only the collections that the server asks for are certain to happen.
        print(f"{name} in memory: {len(instances)}", file=sys.stderr, flush=True)
        return result

    kind.__init__ = construct_and_remember
    return call_and_count


if __name__ == "__main__":
    garbage_collector.end_start = counting(RaftReplica, "replicas", garbage_collector.end_start)
    retention.Retention.run_once = counting(Scheduler, "schedulers", retention.Retention.run_once)
    retention.INTERVAL_S = 0.3
    garbage_collector.LONG_COLLECTION_S = 60  # On a slow machine, it would freeze the scheduler.
    main()
