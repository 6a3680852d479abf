"""Plays a story by choosing its moves at random."""

from contextlib import closing, suppress

from tests.promises.generated.cluster import NothingToDo
from tests.promises.generated.data_stories import Assets, Datasets, Links
from tests.promises.generated.dated_stories import Projects, QueuedDates, Repairs
from tests.promises.generated.growing_stories import Batches, KeptEvents, Partitions, Probations
from tests.promises.generated.ruled_stories import DataRules, PauseEnds
from tests.promises.generated.safeguard_stories import Dates, Drafts, Holdouts
from tests.promises.generated.stories import Backfills, Calls, Graphs, Schedules, Services

_STORIES = (
    Graphs, Schedules, Backfills, Calls, Services, Datasets, Links, Assets, Drafts, Dates, Holdouts,
    Partitions, KeptEvents, Batches, Probations, DataRules, PauseEnds, Repairs, QueuedDates,
    Projects,
)  # fmt: skip


def generate(story, version, seed, length):
    """Returns so many entries of the story with that name."""
    stories = {each.__name__: each for each in _STORIES}
    with closing(stories[story](version, f"{version}/{seed}")) as cluster:
        cluster.publish()
        moves, weights = zip(*cluster.moves().items(), strict=True)
        while len(cluster.entries) < length:
            with suppress(NothingToDo):
                cluster.rng.choices(moves, weights)[0]()
        return cluster.entries[:length]
