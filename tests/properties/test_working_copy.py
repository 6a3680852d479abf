"""Two working copies with two processes each, programs and a page change the same few files, with
kills after any step, lost answers, full disks, power cuts and restores.

Each content is new, and must be a note in the end unless somebody who had it has replaced it. Then
all sides must be equal. `GRAMPUS_SEEDS=20000` tries more seeds."""

from __future__ import annotations

import errno
import os
import random
from contextlib import suppress
from pathlib import Path

import pytest

from grampus.domain.note_path import folder_of, is_within
from grampus.domain.note_sync import Move
from grampus.errors import GrampusError, ServerUnreachable
from grampus.tasks.notebook.working_copy import rules
from grampus.tasks.notebook.working_copy.copy import WorkingCopy
from grampus.tasks.notebook.working_copy.receiver import Receiver
from grampus.tasks.notebook.working_copy.sides import Sides
from grampus.tasks.notebook.working_copy.state import Update
from tests.properties.working_copy_model import (
    Inode,
    JournalFile,
    ModelClock,
    ModelDisk,
    ModelJournal,
    ModelNotes,
    digest,
)

SEEDS = int(os.environ.get("GRAMPUS_SEEDS", "300"))
PATHS = ["a", "b", "d", "d/a", "d/b", "e", "e/a", "d/e/a"]


class Killed(BaseException):
    pass


class Machine:
    def __init__(self, world, name):
        self.world, self.name, self.boots = world, name, 1
        self.disk = ModelDisk(world.step, has_exchange=world.random.random() < 0.8)
        self.journal, self.processes, self.open_files = JournalFile(), {}, []

    def process(self, number):
        if number not in self.processes:
            world = self.world
            sides = Sides(
                self.disk, world.notes, ModelJournal(self.journal, world.step), world.clock, "",
                self.name, self.name, f"boot {self.boots}",
            )  # fmt: skip
            copy = WorkingCopy(sides, Path(), Path())
            copy.include("note")
            self.processes[number] = copy
        return self.processes[number]


class World:
    def __init__(self, seed):
        self.random = random.Random(seed)
        self.clock, self.notes = ModelClock(), ModelNotes(self.step)
        self.machines = [Machine(self, "one"), Machine(self, "two")]
        #: Contents that must not be lost, and all that were ever written.
        self.needed, self.written = set(), []
        self.story, self.syncing = [], []
        self.trouble = self.random.choice([0, 0.003, 0.02])
        self.crowd = self.random.choice([0, 0.02, 0.1])
        self.paths = self.random.sample(PATHS, self.random.randint(1, len(PATHS)))
        self.backup = None

    def step(self, kind):
        if self.random.random() < self.crowd:
            self.random.choice([self.program, self.program, self.page, self.sync])()
        if self.random.random() < self.trouble:
            self.story.append("kill")
            raise Killed
        if kind == "disk" and self.random.random() < self.trouble:
            self.story.append("disk full")
            raise OSError(errno.ENOSPC, "full")
        if kind == "request" and self.random.random() < 3 * self.trouble:
            self.story.append("no answer")
            if self.random.random() < 0.5:
                return "unavailable"
            raise ServerUnreachable("no answer")
        return None

    def content(self):
        if self.written and self.random.random() < 0.1:
            return self.random.choice(self.written)
        self.written.append(b"content %d" % len(self.written))
        self.needed.add(self.written[-1])
        return self.written[-1]

    def sync(self):
        user = machine, number = self.random.choice(self.machines), self.random.randrange(2)
        if user in self.syncing or len(self.syncing) > 1:
            return
        method = self.random.choice(["push", "pull"])
        self.story.append(f"{machine.name}.{number} begins to {method}")
        self.syncing.append(user)
        try:
            with suppress(GrampusError, OSError):
                getattr(machine.process(number), method)()
        except Killed:
            machine.processes.pop(number, None)
        self.story.append(f"{machine.name}.{number} ends")
        self.syncing.remove(user)

    def program(self):
        machine, path, other = self.random.choice(self.machines), *self.pick(2)
        disk = machine.disk
        inode = disk.names.get(path)
        is_file = inode is not None and inode.data is not None
        action = self.random.choice(
            ["write", "write", "replace", "open", "close", "close", "remove", "rename", "chmod"]
        )
        if action == "close" and machine.open_files:
            self.close(machine)
        elif action == "write" and is_file:
            self.write(inode)
        elif action in ("write", "replace") and self.make_folders(disk, path):
            self.remove(disk, path)
            disk.names[path] = inode = Inode(b"")
            self.write(inode)
        elif action == "open" and is_file:
            inode.writers += 1
            machine.open_files.append(inode)
        elif action == "chmod" and is_file:
            inode.executable = not inode.executable
            inode.touch()
        elif action == "remove":
            self.remove(disk, path)
        elif action == "rename" and inode and _are_apart(path, other):
            if self.make_folders(disk, other):
                self.remove(disk, other)
                disk.put_tree(other, disk.take_tree(path))
        else:
            return
        self.story.append(f"{machine.name}: {action} {path} {other} {inode and inode.data}")

    def pick(self, count):
        return [self.random.choice(self.paths) for _ in range(count)]

    def write(self, inode):
        self.needed.discard(inode.data)
        inode.data = self.content()
        inode.touch()
        if inode.is_orphan:
            self.needed.discard(inode.data)

    def close(self, machine):
        inode = machine.open_files.pop(0)
        self.write(inode)
        inode.writers -= 1

    def remove(self, disk, path):
        for inode in disk.take_tree(path).values():
            self.needed.discard(inode.data)
            inode.is_orphan = True

    def make_folders(self, disk, path):
        for folder in reversed(list(rules.parents(path))):
            if disk.names.setdefault(folder, Inode(None)).data is not None:
                return False
        return True

    def page(self):
        notes, (path, other) = self.notes, self.pick(2)
        action, had = self.random.choice(["save", "save", "delete", "move"]), notes.contents()
        if action == "save" and not notes.is_blocked(path) and had.get(path, b"") is not None:
            self.needed.discard(had.get(path))
            data = self.content()
            notes.blobs[digest(data)] = data
            notes.put(path, digest(data))
        elif action == "delete":
            self.needed -= {data for each, data in had.items() if is_within(each, path)}
            notes.delete(path)
        elif action == "move" and path in had and other not in had and _are_apart(path, other):
            if not notes.is_blocked(other):
                notes.move(Move(path, other))
        else:
            return
        self.story.append(f"page: {action} {path} {other} {notes.contents().get(path)}")

    def wait(self):
        self.clock.time += self.random.choice([3000, 11_000, 40_000])

    def cut_power(self):
        machine = self.random.choice(self.machines)
        journal, saved = machine.journal, set(self.notes.contents().values())
        del journal.lines[self.random.randint(journal.flushed, len(journal.lines)) :]
        for path, inode in list(machine.disk.names.items()):
            if inode.data is not None and not inode.is_flushed and self.random.random() < 0.5:
                self.needed -= {inode.data} - saved
                inode.data = b""
                if self.random.random() < 0.3:
                    del machine.disk.names[path]
            inode.writers, inode.is_flushed = 0, True
        journal.flushed = len(journal.lines)
        machine.processes, machine.open_files, machine.boots = {}, [], machine.boots + 1
        self.story.append(f"{machine.name}: power cut")

    def back_up_or_restore(self):
        if self.backup is None:
            self.backup = dict(self.notes.notes)
            return
        self.notes.notes, self.backup = self.backup, None
        self.notes.history += 1
        self.needed &= {each.data for m in self.machines for each in m.disk.files().values()}
        self.story.append(f"restore {self.notes.contents()}")

    def play(self):
        actions = {
            self.sync: 12, self.program: 8, self.page: 4, self.wait: 3, self.cut_power: 0.4,
            self.back_up_or_restore: 0.4,
        }  # fmt: skip
        for _ in range(self.random.choice([15, 40, 80])):
            self.random.choices(list(actions), list(actions.values()))[0]()

    def come_to_rest(self):
        self.trouble = self.crowd = 0
        for machine in self.machines:
            while machine.open_files:
                self.close(machine)
        for _ in range(5):
            self.clock.time += 60_000
            for machine in self.machines:
                copy = machine.process(0)
                copy.push()
                copy.receiver.look_again(at_all=False)
                copy.pull()

    def check(self):
        story, notes = "\n".join(self.story), self.notes.contents()
        assert not self.needed - set(notes.values()), f"lost:\n{story}\n{notes}"
        bits = {path: each.executable for path, each in self.notes.notes.items()}
        for machine in self.machines:
            files = machine.disk.files()
            # A folder that was deleted in the page stays on a disk on which it was not empty.
            left = {p for p, each in files.items() if each.data is None and p not in notes}
            assert {p: files[p].data for p in files.keys() - left} == notes, f"differs:\n{story}"
            assert {p: files[p].executable for p in files.keys() - left} == bits, story
            assert not any(folder_of(path) == "/aside" for path in machine.disk.names), story
            status = machine.process(0).status()
            assert (status.kept, status.missing, status.unsaved_since) == ([], [], None), story


def _are_apart(one, other):
    return not is_within(one, other) and not is_within(other, one)


def run(seeds):
    for seed in seeds:
        world = World(seed)
        try:
            world.play()
            world.come_to_rest()
            world.check()
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise


def test_no_content_is_lost_and_all_sides_end_equal():
    run(range(SEEDS))


def _replace_without_swap(disk, new, path, aside):
    disk.take_tree(path)
    disk.rename(new, path)


def _take_failed_download_for_deletion(receiver, path, reason):
    state = receiver._sides.state
    if path in state.notes:
        receiver._sides.journal.record(Update(base={path: rules.base_of(state.notes[path])}))


@pytest.mark.parametrize(
    ("where", "name", "bug"),
    [
        (ModelDisk, "swap", _replace_without_swap),
        (ModelNotes, "has_seen", lambda notes, edit, note: True),
        (rules, "after_power_cut", lambda state: Update()),
        (rules, "after_restore", lambda state: Update()),
        (Receiver, "_give_up", _take_failed_download_for_deletion),
    ],
    ids=["no swap", "no condition", "trust after a reboot", "trust after a restore", "download"],
)
@pytest.mark.teeth
def test_a_planted_bug_loses_content(monkeypatch, where, name, bug):
    monkeypatch.setattr(where, name, bug)
    for seed in range(2000):
        world = World(seed)
        world.play()
        world.come_to_rest()
        if world.needed - set(world.notes.contents().values()):
            return
    pytest.fail("the model does not notice it")
