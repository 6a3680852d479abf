"""A new worker waits for its servers, and an ephemeral one needs their consent."""

from itertools import count
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from grampus.errors import Refused, ServerUnreachable, UsageError
from grampus.worker import joining
from tests.support.looped import looped

TOKEN = "grampus-join.x"


@pytest.fixture
def world(tmp_path, monkeypatch):
    """Replaces the servers and the clock. Each pause is as long as it can be."""
    join, pauses, steps = AsyncMock(), [], count()

    async def sleep(seconds):
        assert next(steps) < 1000
        pauses.append(seconds)

    loop = SimpleNamespace(time=lambda: sum(pauses))
    monkeypatch.setattr(joining, "asyncio", Mock(sleep=sleep, get_running_loop=lambda: loop))
    monkeypatch.setattr(joining, "random", Mock(uniform=max))
    monkeypatch.setattr(joining, "join", join)
    for name in ("parse", "read_credentials"):
        monkeypatch.setattr(joining, name, Mock())

    def start(shown=TOKEN, ephemeral=False):
        return joining.ensure_joined(Mock(path=tmp_path), "w", [], shown, bytes(32), ephemeral)

    return SimpleNamespace(join=join, pauses=pauses, start=start)


@looped
async def test_a_worker_joins_once_a_server_responds(world, tmp_path):
    world.join.side_effect = [*[ServerUnreachable("down")] * 6, Mock(group="gpu")]
    assert (await world.start(ephemeral=True)).group == "gpu"
    assert world.pauses == [0.5, 1, 2, 4, 5, 5]
    assert world.join.await_args.args[2].ephemeral
    assert joining.joined_name(tmp_path) == "w"


@pytest.mark.parametrize(("error", "waited"), [(ServerUnreachable, 602.5), (Refused, 0)])
@looped
async def test_a_worker_gives_up_after_ten_minutes_or_when_it_is_refused(world, error, waited):
    world.join.side_effect = error("no")
    with pytest.raises(error):
        await world.start()
    assert sum(world.pauses) == waited


@looped
async def test_an_ephemeral_worker_never_joins_as_a_lasting_one(world, tmp_path):
    with pytest.raises(UsageError, match="--ephemeral"):
        await world.start("local", ephemeral=True)
    assert joining.joined_name(tmp_path) == ""
