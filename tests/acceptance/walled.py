"""A worker whose relay nobody can dial: `python walled.py PORT FILE ... worker ARGUMENT...`.

It announces PORT instead of its relay's own port. While FILE exists, it can't call back either.
"""

import sys
from pathlib import Path

from grampus.cli.main import main
from grampus.errors import ServerUnreachable
from grampus.gateway.supervision.relay_process import RelayProcess
from grampus.worker.link.routes import Routes

if __name__ == "__main__":
    port, wall = sys.argv[1], Path(sys.argv[2])
    own_address, open_lane = RelayProcess.address.fget, Routes.open_lane

    def open_unless_walled(*arguments):
        if wall.exists():
            raise ServerUnreachable("a wall is in the way")
        return open_lane(*arguments)

    RelayProcess.address = property(lambda relay: own_address(relay) and f"127.0.0.1:{port}")
    Routes.open_lane = open_unless_walled
    main(sys.argv[sys.argv.index("worker") :])
