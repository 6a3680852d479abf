"""Finds the reason of a failure in the last lines that a program has written.

Most programs say it in the last line of stderr. Test runners and dbt write everything to stdout and
end with a summary, so there the lines before it that name what has failed are added.
"""

from __future__ import annotations

import re
from itertools import takewhile
from typing import NamedTuple

from grampus.worker.output.footers import without_footers

#: Maximum length of a reason, and of each of several lines in it, in characters.
MAX_LENGTH, _MAX_PART = 500, 120
#: How many of the last lines of stdout are searched, and how many failures are named.
_SEARCHED, _MAX_NAMED = 60, 3
#: What a line may begin with, apart from its content: a time, or the rule of a heading.
_FRAME = re.compile(r"^(?:\d\d:\d\d:\d\d(?:\s+|$)|[=!]{3,} )| [=!]{3,}$")
#: A line that names what has failed, as pytest, unittest, dbt, go test and compilers write it.
_NAMES_FAILURE = re.compile(
    r"(?:--- |\[)?(?:FAILED|FAIL|ERROR|FATAL)\b[\]:]* +\S|(?i:error|fatal): "
    r"|Failure in |(?:\w+ )?Error in |\w+(?:Error|Exception): |\w+ Error$"
)
#: Lines of stderr that are no reason: progress bars, `set -x`, warnings, and routine log lines.
_NOISE = re.compile(
    r"\d%\||\d(?:it/s|s/it)\]|[━█#]{4}.*\d%|^\++ |:\d+: \w*Warning: "
    r"|^[\d\s:,.TZ+\[\]/-]*(?:DEBUG|INFO|(?i:warn(?:ing)?))\b"
    r"|^(?:NOTE: )?Picked up \w*JAVA\w*: "
    # PyTorch's log, and what is said when Spark or an engine starts.
    r"|^(?:\[rank\d+\]:)?\[?[IW]\d{3,4} \d\d:|^E\d{4} .* failed \(exitcode: "
    r"|^Using Spark's default log4j|^Setting (?:default|Spark) log level|^To adjust logging level"
    r"|^grampus: \w+ is ready on \d"
)
#: What follows an error without being its cause: the stack frames of Java and Node.js, the last
#: words of Node.js and R, the place and advice of PostgreSQL, and Spark's error code.
_TRAILER = re.compile(
    r"\s+at \S.*(?:\)|:\d+)(?: \{| ~?\[.*\])?$|\s+\.\.\. \d+ (?:more|common frames omitted)$"
    r"|Node\.js v\d|Execution halted$|Calls: |LINE \d+: |(?:HINT|DETAIL|CONTEXT):  "
    r"| SQLSTATE: \w{5}\)?$"
)
#: How Python begins the report of a crash, and the lines with which that report can end.
_FATAL = "Fatal Python error: "
_FATAL_END = re.compile(
    r'Extension modules: |Python runtime state: |  File ".*", line \S+ in |  <no Python frame>'
    r"|  Binary file |.*\b(?:Aborted|Segmentation fault|Bus error)\b"
)
#: dbt lists deprecations after its summary.
_AFTERWORD = "[WARNING][DeprecationsSummary]"
#: What a line worth reading contains. A masked secret is asterisks.
_WORD = re.compile(r"[^\W_]|\*")


class LogEnd(NamedTuple):
    """The last bytes of a stream as text, and when it was last written to, in ns."""

    text: str = ""
    changed: int = 0


def find_reason(stdout: LogEnd, stderr: LogEnd) -> str:
    """Returns one line for people, or "" if the program has written nothing to read."""
    errors = _with_words(without_footers(stderr.text, stdout.text))
    fatal = [line[line.index(_FATAL) :] for line in errors if _FATAL in line]
    if fatal and _FATAL_END.match(errors[-1]):
        return fatal[-1].strip()[:MAX_LENGTH]
    said = _without_noise(errors)
    printed = without_footers(stdout.text)  # spark-submit puts tracebacks there.
    lines = _with_words([_FRAME.sub("", line).strip() for line in printed])
    lines = list(takewhile(lambda line: not line.startswith(_AFTERWORD), lines))
    named = _named_failures(lines[-_SEARCHED:])
    # A launcher such as `uv run` writes to stderr before the program that fails.
    if said and not (named and stdout.changed > stderr.changed):
        reason = said[-1]
    elif named:
        parts = list(dict.fromkeys(named))[:_MAX_NAMED]
        parts += [] if parts[-1].endswith(lines[-1]) else lines[-1:]
        reason = "; ".join(map(_shortened, parts)) if len(parts) > 1 else parts[0]
    else:
        reason = (lines or errors or [""])[-1]
    return reason.strip()[:MAX_LENGTH]


def _named_failures(lines: list[str]) -> list[str]:
    """Returns the lines that name what has failed."""
    # Before its summary, pytest prints what the tests have logged.
    begin = max((n for n, line in enumerate(lines) if line == "short test summary info"), default=0)
    named = []
    for line, following in zip(lines[begin:], [*lines[begin + 1 :], ""], strict=False):
        if _NAMES_FAILURE.match(line):
            # Such a heading of dbt has the cause in the next line.
            named.append(f"{line}: {following}" if line.endswith(" Error") and following else line)
    return named


def _with_words(lines: list[str]) -> list[str]:
    return [line for line in lines if _WORD.search(line)]


def _without_noise(lines: list[str]) -> list[str]:
    """Returns the lines that are not noise, nor the indented continuation of noise."""
    kept, is_noise = [], False
    for line in lines:
        is_noise = bool(_NOISE.search(line[:MAX_LENGTH])) or (is_noise and line[0] == " ")
        # A trailer's indented lines, such as the fields of an error of Node.js, are skipped too.
        is_noise = is_noise or bool(_TRAILER.match(line[:MAX_LENGTH]))
        if not is_noise:
            kept.append(line)
    return kept


def _shortened(line: str) -> str:
    return line if len(line) <= _MAX_PART else line[: _MAX_PART - 1] + "…"
