"""Gives each team its own parts for preparing attempts, so that teams share no folder."""

from __future__ import annotations

import os
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import cached_property
from itertools import islice
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from msgspec.structs import replace

from grampus.domain.definition.requirements import team_environment
from grampus.http_client.contact import ContactFile
from grampus.ids import is_run_id
from grampus.protocol.session import EnvironmentState
from grampus.system.side_work import contained
from grampus.worker.process.file_tree import remove
from grampus.worker.process.isolation.walls import HiddenPaths
from grampus.worker.staging.airflow_homes import AirflowHomes
from grampus.worker.staging.booked.process import CannotStartHere
from grampus.worker.staging.datasets.lending import DatasetLending
from grampus.worker.staging.environments.dependencies import SharedFolders
from grampus.worker.staging.environments.environments import MAX_REPORTED
from grampus.worker.staging.output_reader import OutputReader
from grampus.worker.staging.preparation import Preparation
from grampus.worker.staging.staged_attempt import StagedAttempt
from grampus.worker.staging.temporary_folders import TemporaryFolders
from grampus.worker.teams.folders import TeamFolders
from grampus.worker.teams.paths import NodePaths
from grampus.worker.teams.surroundings import Surroundings
from grampus.worker.teams.trusted_work import TrustedWork

if TYPE_CHECKING:
    from grampus.worker.teams.outside_locks import OutsideLocks


class Area(NamedTuple):
    """The parts for one team, or for all work without one."""

    team: TeamFolders | None
    around: Surroundings | None
    preparation: Preparation
    output: OutputReader
    shared: SharedFolders
    datasets: DatasetLending
    homes: AirflowHomes
    contact: ContactFile
    #: The working copies of notebooks.
    copies: Path
    temporary: TemporaryFolders

    def on_warden_ready(self, stems: Collection[str]) -> None:
        self.output.on_warden_ready(stems)
        if self.team is not None:
            self.team.remove_inputs(stems)
        if self.around is not None:
            self.around.restore_links()

    def held_runs(self) -> set[str]:
        with suppress(OSError):
            return set(filter(is_run_id, os.listdir(self.team.held) if self.team else ()))
        return set()


class Areas:
    """Only `refresh`, `runs` and `remove_runs` may be called in a thread."""

    def __init__(
        self,
        make: Callable[[str], Area],
        isolation: Callable[[], str],
        paths: NodePaths,
        folder: Path,
        trusted_work: TrustedWork | None = None,
    ) -> None:
        """`folder` is the worker's."""
        self._make, self._isolation, self.paths = make, isolation, paths
        self._trusted_work = trusted_work
        #: For the launches without a team.
        self.hidden: HiddenPaths | None = None
        self._bucket_file = folder / "closed-bucket"
        with suppress(OSError, ValueError):
            self.paths = replace(paths, bucket=self._bucket_file.read_text(encoding="utf-8"))
        self._areas: dict[str, Area] = {}
        #: The folders of the staged attempts that have a team, by stem.
        self.teams: dict[str, TeamFolders] = {}
        #: The servers, while the worker has a leader.
        self._urls: Sequence[str] | None = None

    def __iter__(self) -> Iterator[Area]:
        return iter(list(self._areas.values()))

    @property
    def common(self) -> Area:
        return self.open("")

    def open(self, team: str) -> Area:
        """Raises OSError, and CannotStartHere for a team that this worker can't isolate."""
        if (area := self._areas.get(team)) is None:
            if team and not self._isolation():
                raise CannotStartHere("this worker can't isolate teams")
            area = self._areas[team] = self._make(team)
            if self._urls is not None:
                area.contact.on_registered(self._urls)
        return area

    def add(self, staged: StagedAttempt, team: str) -> None:
        """Raises as `open`."""
        if (area := self.open(team)).team is not None:
            assert area.around is not None
            if staged.invocation is not None:
                self.close_bucket(staged.invocation.bucket)
                area.team.repair_if_changed()
                if area.around.misses_mounts():
                    area.around.refresh(self.paths)
            if area.around.view.has_mounts:
                self._locks.add(area.around.view, staged.stem, staged.team_warnings)
                if staged.invocation is not None and staged.invocation.endpoint is not None:
                    self._locks.remove(area.around.view, staged.stem)
            staged.team, staged.walls = team, area.around.view.walls
            self.teams[staged.stem] = area.team
        elif self._trusted_work and (given := staged.invocation) and given.hide_data is not None:
            self.hidden = self._trusted_work.hidden_paths(given.hide_data, given.bucket)

    @cached_property
    def _locks(self) -> OutsideLocks:
        from grampus.worker.teams.outside_locks import OutsideLocks

        return OutsideLocks()

    def stop_watching_locks(self, staged: StagedAttempt) -> None:
        """Completes the attempt's `team_warnings`."""
        around = self._areas[staged.team].around if staged.stem in self.teams else None
        if around is not None and around.view.has_mounts:
            self._locks.remove(around.view, staged.stem)

    def close_bucket(self, folder: str) -> None:
        """Raises OSError."""
        if folder and folder != self.paths.bucket:
            self._bucket_file.write_text(folder, encoding="utf-8")
            self.paths = replace(self.paths, bucket=folder)
            self.refresh()

    def refresh(self) -> None:
        paths = None
        while paths is not self.paths:  # Another thread may change them.
            paths = self.paths
            for area in self:
                if area.around is not None:
                    with contained("updating the walls of a team"):
                        area.around.refresh(paths)

    def remove(self, staged: StagedAttempt) -> None:
        self.stop_watching_locks(staged)
        self.teams.pop(staged.stem, None)

    def scratch_folder(self, stem: str) -> str:
        team = self.teams.get(stem)
        return self.open(team.team if team else "").preparation.tracking.scratch_folder(stem)

    def on_registered(self, urls: Sequence[str]) -> None:
        self._urls = urls
        for area in self:
            area.contact.on_registered(urls)

    def on_lost(self) -> None:
        self._urls = None
        for area in self:
            area.contact.on_lost()

    def trouble(self) -> str:
        troubles = (area.preparation.trouble() or area.output.trouble() for area in self)
        return next(filter(None, troubles), "")

    def states(self) -> dict[str, EnvironmentState]:
        return {
            team_environment(team, key): state
            for team, area in self._areas.items()
            for key, state in (area.shared.states() | area.shared.model_states()).items()
        }

    def waiting(self) -> dict[int, str]:
        waiting = (each for area in self for each in area.shared.waiting().items())
        return dict(islice(waiting, MAX_REPORTED))

    def runs(self) -> list[str]:
        return [run for area in self for run in (*area.homes.runs(), *area.held_runs())]

    def remove_runs(self, runs: Iterable[str]) -> None:
        names = list(runs)
        for area in self:
            area.homes.remove_runs(names)
            for run in area.held_runs().intersection(names):
                assert area.team is not None
                remove(str(area.team.held / run))

    def close(self) -> None:
        for area in self:
            area.shared.close()
            area.temporary.close()
