"""The command line of a server that says how many sets of its parts are in memory, whenever it has
constructed them."""

import sys
import weakref

from grampus.cli.main import main
from grampus.consensus.raft.replica import RaftReplica
from grampus.system import garbage_collector

replicas = weakref.WeakSet()
construct, end_start = RaftReplica.__init__, garbage_collector.end_start


def construct_and_remember(self, *arguments, **options):
    construct(self, *arguments, **options)
    replicas.add(self)


def end_start_and_count(**options):
    end_start(**options)
    print(f"replicas in memory: {len(replicas)}", file=sys.stderr, flush=True)


if __name__ == "__main__":
    RaftReplica.__init__, garbage_collector.end_start = construct_and_remember, end_start_and_count
    main()
