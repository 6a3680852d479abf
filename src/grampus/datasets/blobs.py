"""How blobs come and go. Whatever these callables raise reaches the caller, except as noted."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from typing import IO

from grampus.errors import NotFound
from grampus.ids import content_hash

#: Opens the blob with this hash as a file that can seek. It needn't check the bytes. If there is no
#: such blob, it raises FileNotFoundError or NotFound.
Fetch = Callable[[str], AbstractContextManager[IO[bytes]]]
#: Stores a blob, given its hash and its bytes.
Store = Callable[[str, bytes], object]

MISSING, DAMAGED = "is missing", "is damaged"


class Damaged(Exception):
    """A version isn't whole. The caller knows its name, and passes both fields on to
    `domain.datasets.damage.describe_damage`."""

    def __init__(self, blob: str, problem: str) -> None:
        super().__init__(blob, problem)
        self.blob, self.problem = blob, problem

    def __str__(self) -> str:
        return f"part {self.blob} {self.problem}"


@contextmanager
def open_blob(fetch: Fetch, hash: str) -> Iterator[IO[bytes]]:
    with ExitStack() as stack:
        try:
            file = stack.enter_context(fetch(hash))
        except (FileNotFoundError, NotFound):
            raise Damaged(hash, MISSING) from None
        yield file


def read_blob(fetch: Fetch, hash: str, limit: int) -> bytes:
    """Returns the checked bytes of a blob that has at most `limit` of them."""
    with open_blob(fetch, hash) as file:
        data = file.read(limit)
    if content_hash(data) != hash:
        raise Damaged(hash, DAMAGED)
    return data
