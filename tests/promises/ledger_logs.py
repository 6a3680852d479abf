"""Recorded logs of each released apply version, with checksums of what `apply` made of them.

    python -m tests.promises.ledger_logs VERSION...

records a version when it is released. It runs the tests of the ledger, replays their commands under
that version, and keeps the few logs that together take every branch that any of them takes.
`tests/integration/ledger/test_ledger_released.py` replays them. Never record a released version
again.
"""

from __future__ import annotations

import hashlib
import lzma
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import msgspec

from grampus.ledger import versions
from grampus.ledger.commands import RaiseVersion, encode_command
from grampus.ledger.ledger import Ledger
from tests.support.shortcuts import ledger_copies

FOLDER = Path(__file__).parent / "ledger"
TESTS = Path(__file__).parents[1]
SOURCES = [
    *sorted(TESTS.glob("unit/ledger/test_ledger_*.py")),
    TESTS / "unit/cluster/test_cluster_rules.py",
    *(
        TESTS / f"unit/ledger/test_dataset_{name}.py"
        for name in ("atomic", "flow", "reloads", "undo")
    ),
    *(TESTS / f"unit/ledger/test_kept_{name}.py" for name in ("events", "ticks")),
    *(TESTS / f"unit/ledger/test_partition_{name}.py" for name in ("versions", "writers")),
    *sorted(TESTS.glob("unit/ledger/test_date[_d]*.py")),
    *sorted(TESTS.glob("unit/ledger/test_repair*.py")),
    TESTS / "unit/ledger/test_data_rules.py",
    TESTS / "unit/ledger/test_every_tick.py",
    TESTS / "unit/ledger/test_dataset_gaps.py",
    TESTS / "unit/ledger/test_pool_rates.py",
    TESTS / "unit/ledger/test_rollout_timing.py",
    TESTS / "unit/ledger/test_records_keeper.py",
    TESTS / "properties/test_flow_commands.py",
    TESTS / "properties/test_maps.py",
]
#: Larger logs repeat a few commands up to a limit, and would make the replay slow.
MAX_COMMANDS, MAX_BYTES = 600, 100_000


class Log(msgspec.Struct):
    #: The test that applied these commands.
    name: str
    entries: list[list[bytes]]
    #: For each entry, a checksum of its answers and events.
    entry_sums: list[str] = []
    ledger_sum: str = ""


def tag_of(command):
    return msgspec.msgpack.decode(command)[0]


def tags_of_version(version):
    return {kind.__struct_config__.tag for kind in versions.command_types(version)}


def read_logs(version):
    packed = (FOLDER / f"{version}.msgpack.xz").read_bytes()
    return msgspec.msgpack.decode(lzma.decompress(packed), type=list[Log])


def replay(log):
    """Returns the log with the checksums that this program computes."""
    ledger, sums = Ledger(None), []
    try:
        for index, commands in enumerate(log.entries, 1):
            result = msgspec.json.encode(ledger.apply(index, 1, commands))
            sums.append(hashlib.sha256(result).hexdigest()[:6])
        return Log(log.name, log.entries, sums, ledger.checksum()[:16])
    finally:
        ledger.close()


def limited_to(version, log):
    """Returns the log that a cluster would have that has always been at `version`."""
    known, entries = tags_of_version(version), [[encode_command(RaiseVersion(0, version))]]
    for entry in log.entries:
        commands = []
        for command in entry:
            tag, *fields = msgspec.msgpack.decode(command)
            if tag == "raise-version":
                commands.append(encode_command(RaiseVersion(fields[0], min(fields[1], version))))
            elif tag in known:
                commands.append(command)
        entries += [commands] if commands else []
    return Log(log.name, entries)


def branches_of(log):
    """Returns the pairs of consecutive lines that a replay executes in Grampus. The tags of the
    log's commands count too, because the same lines run for a command inside another one."""
    found = {tag_of(command) for entry in log.entries for command in entry}

    def on_call(frame, event, argument):
        code, last = frame.f_code, 0
        if "/grampus/ledger/" not in code.co_filename and "/domain/" not in code.co_filename:
            return None

        def on_line(frame, event, argument):
            nonlocal last
            found.add((id(code), last, last := frame.f_lineno))
            return on_line

        return on_line

    sys.settrace(on_call)
    try:
        replay(log)
    finally:
        sys.settrace(None)
    return found


def covering(logs):
    """Returns few and short logs that have all branches of `logs`."""
    candidates = []
    for log in logs:
        try:
            candidates.append((log, branches_of(log)))
        except Exception as error:
            # Its test changes tables by itself, or the log makes no sense without newer commands.
            print(f"left out: {log.name}: {error!r}"[:200])
    chosen = []
    while candidates:
        best, seen = max(candidates, key=lambda each: len(each[1]) / (30 + len(each[0].entries)))
        chosen.append(best)
        candidates = [(log, rest) for log, branches in candidates if (rest := branches - seen)]
    return sorted(chosen, key=lambda log: log.name)


def logs_of_tests(file, sources=SOURCES):
    if not file.exists():
        command = [sys.executable, "-m", "pytest", "-p", "tests.promises.ledger_recorder", *sources]
        env = os.environ | {"LEDGER_LOGS": str(file)}
        chosen = ["-k", "not test_ledger_released and not test_ledger_hash_seeds"]
        subprocess.run([*command, *chosen], env=env, check=True)
    logs = [Log(*each) for each in msgspec.msgpack.decode(file.read_bytes())]
    return [
        log
        for log in logs
        if 0 < sum(map(len, log.entries)) <= MAX_COMMANDS
        and sum(len(command) for entry in log.entries for command in entry) <= MAX_BYTES
    ]


def inherited(version, logs):
    """Returns the previous version's logs with the commands that no test sends any more."""

    def tags(log):
        return {tag_of(command) for entry in log.entries for command in entry}

    def raised(command):
        tag, *fields = msgspec.msgpack.decode(command)
        is_newest = tag == "raise-version" and fields[1] == version - 1
        return encode_command(RaiseVersion(fields[0], version)) if is_newest else command

    missing = tags_of_version(version).difference(*map(tags, logs))
    return [
        Log(log.name, [list(map(raised, entry)) for entry in log.entries])
        for log in read_logs(version - 1)
        if tags(log) & missing
    ]


def record(version, logs):
    limited = (limited_to(version, log) for log in logs)
    distinct = {msgspec.msgpack.encode(log.entries): log for log in limited}
    chosen = [replay(log) for log in covering(distinct.values())]
    chosen += [replay(log) for log in inherited(version, chosen)]
    FOLDER.mkdir(exist_ok=True)
    (FOLDER / f"{version}.msgpack.xz").write_bytes(lzma.compress(msgspec.msgpack.encode(chosen)))
    print(f"version {version}: {len(chosen)} of {len(distinct)} logs")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        recorded = logs_of_tests(Path(os.environ.get("LEDGER_LOGS", f"{temporary}/logs")))
    ledger_copies.install()
    for number in sys.argv[1:]:
        record(int(number), recorded)
