"""Decides which servers have all stored files, and whether the cluster can do without one.

A server is *complete* once it has checked that it lacks no file that another server has. A check
counts only while the voters are the same. Files that are written after it go to a majority of those
voters, so they survive whatever the log survives. All functions are pure.
"""

from __future__ import annotations

import zlib
from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from grampus.consensus.members import Members
from grampus.consensus.membership.status import RESPONDING, MemberLoad, MemberStatus
from grampus.domain.health.files import (
    NOT_YET,
    TO_ACCEPT_LOSS,
    FileReport,
    MissingFiles,
    count_files,
)


def voters_checksum(members: Members) -> int:
    """Returns `FileReport.voters` for a check that begins now."""
    return zlib.crc32(repr((list(members.conf[0]), list(members.conf[2]))).encode()) or 1


def is_complete(report: FileReport, members: Members) -> bool:
    return report.voters == voters_checksum(members) and not report.lacks


def with_files(
    rows: Sequence[MemberStatus],
    members: Members,
    reports: Mapping[str, FileReport | None],
    loads: Mapping[str, MemberLoad | None],
) -> tuple[MemberStatus, ...]:
    """Adds what the members have reported about their files and logs, by name."""
    lost = max((report.lost for report in reports.values() if report), default=0)
    refusing = {name for name, load in loads.items() if load and load.refuses_logs}

    def judge(row: MemberStatus) -> MemberStatus:
        if row.role == "lost":
            return replace(row, complete=False)
        report, load = reports[row.name], loads[row.name]
        if report is not None:
            lacks, complete = report.lacks, is_complete(report, members)
        else:
            # Without a report there is only a count, which includes the files that nobody has.
            lacks, complete = max(0, row.lacks - lost), False
        complete = complete and row.state != "silent"
        copies_logs = load is not None and load.copies_logs and refusing <= {row.name}
        return replace(row, lacks=lacks, complete=complete, copies_logs=copies_logs)

    return tuple(map(judge, rows))


def reason_to_wait(leaving: MemberStatus, rows: Sequence[MemberStatus]) -> str:
    """Returns why a server that responds has to stay for now, or ""."""
    staying = [row for row in rows if row.id != leaving.id and row.state in RESPONDING]
    # A newcomer that can't fetch the files must be able to leave while another can't either.
    if leaving.lacks and any(row.complete for row in staying):
        staying = []
    reasons = [
        f"{row.name} still lacks {count_files(row.lacks)}"
        if row.lacks
        else f"{row.name} is checking its files"
        for row in staying
        if not row.complete
    ]
    if leaving.copies_logs:
        reasons.append(f"{leaving.name} has yet to hand over the only copies of some task logs")
    if not reasons:
        return ""
    return f"{NOT_YET}: {', and '.join(reasons)}. Keep {leaving.name} running, and try again"


def loss_refusal(name: str, files: MissingFiles) -> str:
    return (
        f"{name} may have the only copy of {files}. If its data folder still exists, run {name}"
        f" until this succeeds: grampus cluster wait-to-stop {name}. {TO_ACCEPT_LOSS}"
    )
