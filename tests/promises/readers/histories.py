"""What happens to one dataset over a few dates. This module imports nothing from Grampus."""

import random
from typing import NamedTuple

DATES = 1, 2, 3, 4, 5
#: The workflows that read: after a wait for `load` or its writer, as its follower, and as the
#: follower of a follower.
REPORTS = "waits", "waits_for_task", "follows", "follows_relay"
#: The loads for a planned date. In the last one, a condition skips the writer.
DATED = "tick", "backfill", "skipped"
UNDATED = "hand", "other_params", "hand_that_fails", "event", "put"


class Action(NamedTuple):
    kind: str
    date: int | None = None


def generate(seed):
    rng, actions, loaded = random.Random(seed), [], []
    while len(actions) < 24:
        luck = rng.random()
        if not loaded:
            new = [Action("tick", rng.choice(DATES[:2]))]
        elif luck < 0.15:
            following = min(max(loaded) + 1, DATES[-1])
            new = [Action(rng.choice(["tick", "skipped"]), following)]
        elif luck < 0.22:
            new = [Action(rng.choice(DATED), rng.choice(DATES))]
        elif luck < 0.28:
            first, is_reverse = rng.choice(DATES[:-1]), rng.random() < 0.5
            new = [Action("backfill", x) for x in sorted([first, first + 1], reverse=is_reverse)]
        elif luck < 0.5:
            new = [Action(rng.choice(["hand", "hand", *UNDATED]))]
        else:
            new = [Action(rng.choice(REPORTS), rng.choice([max(loaded), rng.choice(loaded)]))]
        loaded += [each.date for each in new if each.kind in DATED]
        actions += new
    return actions


def load(rows, number, loader):
    """Returns the rows after the action with this number. Newer rows sort last."""
    return [*rows, f"row{number:02}"] if loader == "appends" else [f"row{number:02}"]
