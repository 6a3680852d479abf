"""Copies its input, and replaces each `<secret:NAME>` with the environment variable NAME.

`grampus import dolphinscheduler` wrote this file. Usage: fill_secrets.py json|text < IN > OUT
"""

import json
import os
import re
import sys


def read_secret(name: bytes, syntax: str) -> bytes:
    value = os.environb[name]
    return json.dumps(value.decode())[1:-1].encode() if syntax == "json" else value


def main(syntax: str) -> None:
    text = sys.stdin.buffer.read()
    filled = re.sub(rb"<secret:(SECRET_\w+)>", lambda found: read_secret(found[1], syntax), text)
    sys.stdout.buffer.write(filled)


if __name__ == "__main__":
    main(sys.argv[1])
