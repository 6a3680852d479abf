"""Takes over the results of earlier commits, so that a fix doesn't repeat the whole suite."""

import subprocess
import sys
from functools import cache

from msgspec.structs import replace

from tests.tiers.manifest import DURATIONS
from tests.tiers.release.records import Records

#: What CI runs is always repeated.
_OF_CI = ("ci", "make-lint", "make-docs", "make-raft", "make-lowest", "make-test")


def _git(root, *words):
    done = subprocess.run(["git", *words], cwd=root, capture_output=True, text=True, timeout=60)
    if done.returncode:
        sys.exit(f"git {' '.join(words)}: {done.stderr.strip()}")
    return done.stdout.splitlines()


def current_commit(root):
    is_dirty = _git(root, "status", "--porcelain", "--", f":!{DURATIONS}")
    return _git(root, "rev-parse", "HEAD")[0][:12] + ("-dirty" if is_dirty else "")


def take_over(root, records, jobs, since, redo):
    """Gives each job without a result its newest one since that commit, unless its test file or
    its cases have changed, or its name has one of the words in `redo`."""
    commits = _git(root, "rev-list", "--topo-order", "HEAD", f"{since}^!")
    newest_first = [each[:12] for each in commits]
    folders = [Records(root, x.name) for x in records.folder.parent.iterdir() if x.is_dir()]
    changed_since = cache(lambda commit: _git(root, "diff", "--name-only", commit))
    collected = records.collected()
    for job in jobs:
        own = records.get(job.name)
        if job.suite.name in _OF_CI or any(word in job.name for word in redo):
            if own is not None and own.is_taken_over:
                records.delete(job.name)
            continue
        found = [each.get(job.name) for each in folders]
        usable = [each for each in found if each and each.commit in newest_first]
        if own is None and usable:
            newest = min(usable, key=lambda record: newest_first.index(record.commit))
            has_same_cases = newest.cases.keys() <= collected.keys()
            if has_same_cases and job.file not in changed_since(newest.commit):
                records.put(replace(newest, tree=records.tree, is_taken_over=True))
