"""Decides whether a process that has run some steps may run another one with the same key."""

from __future__ import annotations

from grampus.tasks.reuse.run.messages import Memory
from grampus.worker.process.warden_messages import RunStep, StepDataset


class ProcessHistory:
    def __init__(self) -> None:
        self.memory = Memory()
        self._module = ""
        #: By folder: the version that a step has last seen there, and that step's number.
        self._seen: dict[str, tuple[StepDataset, int]] = {}

    def add(self, n: int, step: RunStep) -> None:
        self._module = step.module
        names = {each.name for each in step.datasets}
        if not self.memory.holds_data:
            self._seen = {at: x for at, x in self._seen.items() if x[0].name not in names}
        self._seen |= {each.folder: (each, n) for each in step.datasets}

    def why_outdated(self, step: RunStep) -> str:
        """Returns why the process has to end, now that a step has these versions; or ""."""
        for new in step.datasets:
            for old, n in self._seen.values():
                if old.name != new.name or old.hash == new.hash:
                    continue
                if new.writer != n:
                    return f"the dataset {new.name} was changed outside the earlier process"
                if self.memory.holds_data:
                    return f"the dataset {new.name} has changed, and a global or cache may hold it"
        return ""

    def why_unfit(self, step: RunStep) -> str:
        """Returns why this step needs another process, although others may not; or ""."""
        if step.is_retry:
            return "it is a retry"
        if self.memory.is_bound and step.module != self._module:
            settings = "a seed, a variable, sys.path or the working directory"
            return f"importing {self._module} sets {settings}"
        for new in step.datasets:
            if new.folder not in self._seen and new.folder.split("/")[0] in self.memory.searched:
                return f"an import had looked into {new.folder}/ without the dataset {new.name}"
            old, _ = self._seen.get(new.folder, (new, 0))
            if old.name != new.name:
                return f"an earlier step had the dataset {old.name} in {new.folder}/"
        return ""
