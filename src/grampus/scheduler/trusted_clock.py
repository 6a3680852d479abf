"""Provides the wall clock of this server, and checks whether it can be trusted.

Three actions depend on the wall time and cannot be undone: firing schedules, ending runs by their
timeout, and deleting. They are delayed while the clock is in doubt. This module logs when a doubt
begins, what a user can do about it, and when it ends. `core.clock_check` contains the rules.

The last trusted time is stored in a file together with the time since boot. Until the next boot of
the machine, the file shows exactly how the clock has changed while no node was running. This is
better than a comparison with the newest ledger entry, whose time may come from a wrong clock.
Without the file that entry is used.
"""

from __future__ import annotations

import logging
import os
from pathlib import Path

import msgspec
from msgspec import Struct

from grampus.clock import Clock
from grampus.consensus.health.cluster_clock import ClusterClock
from grampus.ledger.runs.story import span
from grampus.scheduler.core.clock_check import FIRING_DOUBT_MS, ClockCheck, PeerCheck

log = logging.getLogger("grampus.master")

_HOUR, _DAY = 3_600_000, 86_400_000

#: Minimum time between two writes of the file, in ms.
SAVE_INTERVAL_MS = 10_000


class TrustedTime(Struct, frozen=True):
    """The content of the file: id of the boot, time since boot and wall time in ms."""

    boot: str
    ticks: int
    now: int


class TrustedClock:
    """Implements `Clock`. `file` stores the last trusted time, and `boot` is the id of this
    boot. A `ClusterClock` is also doubted while the other servers object to it, and trusted when
    they confirm it."""

    def __init__(self, clock: Clock, file: Path | None = None, boot: str = "") -> None:
        self._clock = clock
        self._peer_check = PeerCheck()
        self._objection = ""
        self._is_outvoted = False
        self._file = file
        self._boot = boot
        self._reported_doubt = ""
        self._saved_at: int | None = None
        self._save_failed = False
        #: The last trusted wall time of an earlier boot, in ms.
        self._earlier_boot_time: int | None = None
        #: The clock was compared with a trusted time, and has been checked ever since.
        self._has_reference = False
        known = self._read()
        if known is not None and known.boot == boot and known.ticks <= clock.ticks():
            self._has_reference = True
            self._check = ClockCheck(known.now, known.ticks)
        else:
            self._earlier_boot_time = None if known is None else known.now
            self._check = ClockCheck(clock.now(), clock.ticks())

    def now(self) -> int:
        return self._clock.now()

    def leader_now(self) -> int:
        clock = self._clock
        return clock.leader_now() if isinstance(clock, ClusterClock) else clock.now()

    def ticks(self) -> int:
        return self._clock.ticks()

    def synchronised(self) -> bool:
        return self._clock.synchronised()

    def on_leadership_begin(self, newest_entry: int | None) -> None:
        """Checks the clock when leadership begins. `newest_entry` is the time of the newest ledger
        entry in ms, or None."""
        self._peer_check.on_leadership_begin()
        self._update()
        if not self._has_reference:
            self._check.compare_with_ledger(
                newest_entry if self._earlier_boot_time is None else self._earlier_boot_time
            )
        self._has_reference = True
        self._update()

    def is_trusted(self, max_doubt: int = FIRING_DOUBT_MS) -> bool:
        """Returns True if the clock is trusted by a caller that waits `max_doubt` ms at most."""
        self._update()
        return self._check.is_trusted(max_doubt) and not self._peer_check.doubt_left(max_doubt)

    def vouches(self) -> bool:
        """Returns `Vitals.vouches`. It doesn't touch the disk, which may hang."""
        self._examine()
        return self._has_reference and not (self._check.is_doubted or self._objection)

    def trust(self) -> None:
        """Ends a doubt because a user says that the clock is right."""
        self._check.trust()
        if not self._is_outvoted:
            self._peer_check.trust()
        self._update()

    @property
    def doubt(self) -> str:
        """The reason why schedules are held back, for users, or "" if they fire."""
        self._update()
        if self._is_outvoted:
            return ""  # Another server leads, and they fire there.
        if left := self._peer_check.doubt_left(FIRING_DOUBT_MS):
            return f"{self._objection}; they wait for {span(left)} more"
        left = self._check.doubt_left(FIRING_DOUBT_MS)
        return f"{self._describe_doubt()}; they wait for {span(left)} more" if left else ""

    def _describe_doubt(self) -> str:
        off, against = self._check.offset
        where = "ahead of" if off > 0 else "behind"
        about = span(abs(off) // _HOUR * _HOUR if abs(off) >= _DAY else abs(off))
        if against == "ledger":
            return f"the clock is {about} {where} the newest entry of the ledger"
        return f"the clock is suddenly {about} ahead"

    def _update(self) -> None:
        """Checks the clock, and stores the time while it is trusted."""
        self._examine()
        if self._has_reference and not self._check.is_doubted:
            self._save()

    def _examine(self) -> None:
        """Checks the clock, and logs when a doubt begins or ends."""
        steady = self._check
        # This system call is made only while the clock is doubted.
        synchronised = steady.is_doubted and self._clock.synchronised()
        steady.update(self._clock.now(), self._clock.ticks(), synchronised)
        if isinstance(self._clock, ClusterClock):
            self._check_peers(self._clock)
        if self._is_outvoted:
            return  # `ClusterClock` has logged that.
        if steady.jump < 0:
            back = span(-steady.jump)
            log.warning(
                "the clock went back by %s: ticks that were fired already are not fired again", back
            )
        if steady.is_doubted and not steady.is_trusted(FIRING_DOUBT_MS):
            why = self._describe_doubt()
            if why != self._reported_doubt:
                log.error(
                    "ALARM: %s: schedules and timeouts of runs are held back for %s, and nothing is"
                    " deleted for a day. Set the clock; or, if it is right: grampus schedule"
                    " trust-clock", why, span(FIRING_DOUBT_MS),
                )  # fmt: skip
            self._reported_doubt = why
        elif self._reported_doubt:
            log.warning("the clock is trusted again: schedules fire")
            self._reported_doubt = ""

    def _check_peers(self, clock: ClusterClock) -> None:
        before, self._objection = self._objection, clock.objection
        self._is_outvoted = clock.is_outvoted
        self._peer_check.update(clock.ticks(), bool(self._objection), self._is_outvoted)
        if self._check.is_doubted and clock.is_confirmed:
            self._check.trust()
        if self._objection and not before and not self._is_outvoted:
            log.error(
                "ALARM: %s: the leader holds schedules and timeouts back for %s. Correct the wrong"
                " clock", self._objection, span(FIRING_DOUBT_MS),
            )  # fmt: skip

    def _read(self) -> TrustedTime | None:
        """Returns None if the file is missing or damaged. It is written without fsync, so a power
        failure may damage it."""
        if self._file is None:
            return None
        try:
            return msgspec.json.decode(self._file.read_bytes(), type=TrustedTime)
        except (OSError, msgspec.DecodeError):
            return None

    def _save(self) -> None:
        now, ticks = self._clock.now(), self._clock.ticks()
        if self._file is None or (
            self._saved_at is not None and ticks < self._saved_at + SAVE_INTERVAL_MS
        ):
            return
        self._saved_at = ticks
        aside = self._file.with_name(self._file.name + ".new")
        try:
            aside.write_bytes(msgspec.json.encode(TrustedTime(self._boot, ticks, now)))
            os.replace(aside, self._file)
            self._save_failed = False
        except OSError as error:
            if not self._save_failed:
                log.warning("the trusted time cannot be stored in %s: %s", self._file, error)
            self._save_failed = True
