"""The rows that each report should get, in plain Python. It imports nothing from Grampus."""

from typing import NamedTuple

from tests.promises.readers.histories import DATED, REPORTS, load


class Write(NamedTuple):
    kind: str
    date: int | None
    rows: list[str]

    def is_after(self, date):
        return self.date is not None and self.date > date


class Success(NamedTuple):
    """The position of the write that stands for a date, and the kind of run that made it so."""

    position: int
    kind: str


class Expected(NamedTuple):
    rows: list[str]
    #: The versions that the report doesn't get, apart from later dates.
    passed_over: list[int]
    #: The kind of run that stands for its date.
    load: str


class Model:
    def __init__(self, loader):
        self.loader, self.writes = loader, [Write("put", None, ["opening"])]
        #: By date: the last success of the whole workflow, and that of its writer.
        self.of_run, self.of_task = {}, {}

    def play(self, actions):
        """Returns what each report gets, by the number of its action. One that would still be
        waiting for a skipped task is left out."""
        reports = {}
        for number, (kind, date) in enumerate(actions):
            successes = self.of_task if kind == "waits_for_task" else self.of_run
            if kind == "skipped":
                self.skip(date)
            elif kind not in REPORTS:
                self.write(number, kind, date)
            elif date in successes:
                reports[number] = self.read(successes[date], date)
        return reports

    def write(self, number, kind, date):
        success = Success(len(self.writes), kind)
        self.writes.append(Write(kind, date, load(self.writes[-1].rows, number, self.loader)))
        if kind in DATED:
            self.of_run[date] = self.of_task[date] = success

    def skip(self, date):
        """A skipped date leaves what was there, before the loads went on to later dates."""
        base = len(self.writes) - 1
        for position, write in reversed(list(enumerate(self.writes))):
            if write.is_after(date):
                base = position - 1
            elif write.date is not None:
                break
        self.of_run[date] = Success(base, "skipped")
        self.of_task.pop(date, None)

    def read(self, success, date):
        position = success.position
        for write in self.writes[position + 1 :]:
            catches_up = success.kind == "skipped" and self.catches_up(position, write, date)
            if write.kind != "put" and not catches_up:
                break
            position += 1
        passed_over = [
            number
            for number, write in enumerate(self.writes, 1)
            if number > position + 1 and not write.is_after(date)
        ]
        return Expected(self.writes[position].rows, passed_over, success.kind)

    def catches_up(self, position, write, date):
        """The dates before a skipped one count for it, as long as they come in their order."""
        loads = [each for each in self.writes[: position + 1] if each.kind != "put"]
        previous = loads[-1].date if loads else 0
        return None not in (previous, write.date) and previous <= write.date < date
