"""The command line of a Grampus that lacks `grampus_raft`, and so do the programs that it starts.
The first argument is a folder with a module of that name which fails to import."""

import os
import sys

from grampus.cli.main import main

if __name__ == "__main__":
    assert "grampus_raft" not in sys.modules
    sys.path.insert(0, folder := sys.argv.pop(1))
    os.environ["PYTHONPATH"] = f"{folder}:{os.environ['PYTHONPATH']}"
    main()
