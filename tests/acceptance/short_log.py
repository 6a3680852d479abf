"""The command line of a Grampus that keeps only 4 MiB of its log for servers that are behind."""

from functools import partial

from grampus.cli.main import main
from grampus.consensus.raft import replica

if __name__ == "__main__":
    replica.LogRetention = partial(replica.LogRetention, log_bytes=4 << 20)
    main()
