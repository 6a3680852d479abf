"""Runs `transformers serve` on a socket of its parent, until its input ends.

Usage: python engine_main.py FOLDER trusted|untrusted DESCRIPTOR
"""

from __future__ import annotations

import logging
import os
import signal
import socket
import sys
import threading
import traceback


def _serve(folder: str, trust: str, descriptor: str) -> None:
    try:
        from transformers.cli.serve import Serve

        class ServeOnSocket(Serve):  # type: ignore[misc]
            def run(self) -> None:
                super().run(socket.socket(fileno=int(descriptor)))

        # The gateway records the requests.
        logging.getLogger("uvicorn.access").addFilter(lambda _: False)
        ServeOnSocket(folder, trust_remote_code=trust == "trusted", log_level="warning")
    except BaseException:
        traceback.print_exc()
    finally:
        os._exit(1)


def main() -> None:
    # The replica finishes its streams after these signals, so the server and its child outlive
    # them. uvicorn handles signals only on the main thread.
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, signal.SIG_IGN)
    threading.Thread(target=_serve, args=sys.argv[1:], daemon=True).start()
    while os.read(0, 1):
        pass
    os._exit(0)


if __name__ == "__main__":
    main()
