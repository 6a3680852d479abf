"""The command line of a Grampus whose background loops pause for a second at most, and record that
they have completed a turn. `HURRIED_LOOPS` names the loops."""

import asyncio
import os
import runpy
import sys
from pathlib import Path

from grampus.cli.main import main

#: Loops also pause through functions with these names.
PAUSES = {"_sleep", "_wait", "wait_at_most"}


def shortened(pause, places):
    def shorten(seconds, *rest):
        caller = sys._getframe(1)
        while caller.f_code.co_name in PAUSES:
            caller = caller.f_back
        file = loops["in_source"](caller.f_code.co_filename)
        is_loop = caller.f_code.co_qualname in places.get(file, ())
        return pause(min(seconds, 1) if is_loop and seconds else seconds, *rest)

    return shorten


if __name__ == "__main__":
    loops = runpy.run_path(str(Path(__file__).parents[1] / "witnesses/loops.py"))
    places = loops["locate"](os.environ["HURRIED_LOOPS"].split())
    asyncio.sleep = shortened(asyncio.sleep, places)
    asyncio.timeout = shortened(asyncio.timeout, places)
    with loops["recording_loops"](places, os.environ["WITNESSED"]):
        main()
