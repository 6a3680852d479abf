"""How a subject, such as pools or alerts, takes part in applying commands.

The code for runs knows no other subject. A subject adds commands of its own, and wraps the handlers
of others to react to them in the same transaction. `versions.SUBJECTS` gives the order.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cache, partial, reduce
from operator import or_
from typing import Any

import msgspec
from msgspec import Struct

from grampus.ledger.runs.apply.transaction import RunTransaction

#: Applies a command, and returns the answer for its proposer or a `Refusal`.
Handler = Callable[[RunTransaction, Any], object]
Handlers = Mapping[type[Any], Handler]


class Wrap(Struct, frozen=True):
    """A step that is added to the handlers of `commands`. Commands that no earlier subject has
    are skipped. No commands means all those of earlier subjects."""

    step: Callable[..., object]
    commands: tuple[type[Any], ...]
    #: `after`, `on events` or `around`.
    when: str
    add_to: Callable[[Handler], Handler]


class Subject(Struct, frozen=True):
    """What one subject adds to the handlers."""

    #: The apply version that brings it, while a cluster can still be at an earlier one.
    since: int = 0
    commands: Handlers = {}
    #: Handlers that take the place of earlier ones. The wrappers of these commands stay.
    replaces: Handlers = {}
    wraps: Sequence[Wrap] = ()
    #: Commands that contain other commands. Their handlers also get the complete handlers up to
    #: this subject. So no later subject may wrap those, or observe the events of all commands.
    contains: Mapping[type[Any], Callable[[Handlers, RunTransaction, Any], object]] = {}
    #: Like `contains`, for an earlier command that applies others from now on. Its new handler
    #: calls its earlier one, which is among the complete handlers.
    extends: Mapping[type[Any], Callable[[Handlers, RunTransaction, Any], object]] = {}


class Chain(Struct, frozen=True):
    """All that a command does: its handler, and the wrappers from the innermost one outwards."""

    handler: Handler
    wraps: tuple[Wrap, ...] = ()


def after(step: Callable[[RunTransaction, Any, Any], None], *commands: type[Any]) -> Wrap:
    """Calls `step` with the command and its answer, which may be a `Refusal`."""

    def add_to(handler: Handler) -> Handler:
        def handle(tx: RunTransaction, command: Any) -> object:
            answer = handler(tx, command)
            step(tx, command, answer)
            return answer

        return handle

    return Wrap(step, commands, "after", add_to)


def on_events(step: Callable[[RunTransaction, list[object]], None], *commands: type[Any]) -> Wrap:
    """Calls `step` with the events of the handler and of earlier wrappers, if there are any. It
    cannot wait for the end of the log entry, because a later command can delete the run."""

    def add_to(handler: Handler) -> Handler:
        def handle(tx: RunTransaction, command: Any) -> object:
            before = len(tx.batch.events)
            answer = handler(tx, command)
            if len(tx.batch.events) > before:
                step(tx, tx.batch.events[before:])
            return answer

        return handle

    return Wrap(step, commands, "on events", add_to)


def around(step: Callable[[Handler, RunTransaction, Any], object], *commands: type[Any]) -> Wrap:
    """Lets `step` call the handler, so that it can read rows before it, or refuse the command."""
    return Wrap(step, commands, "around", lambda handler: partial(step, handler))


def compose(base: Handlers, subjects: Iterable[Subject]) -> dict[type[Any], Chain]:
    """Returns the chain of each command after `subjects` were added to `base`, in their order."""
    chains = {kind: Chain(handler) for kind, handler in base.items()}
    for subject in subjects:
        earlier = tuple(chains)
        chains |= {kind: Chain(handler) for kind, handler in subject.commands.items()}
        chains |= {kind: Chain(new, chains[kind].wraps) for kind, new in subject.replaces.items()}
        for wrap in subject.wraps:
            for kind in wrap.commands or earlier:
                if kind in chains:
                    chains[kind] = Chain(chains[kind].handler, (*chains[kind].wraps, wrap))
        for kind, handler in {**subject.contains, **subject.extends}.items():
            chains[kind] = Chain(partial(handler, handlers_of(chains)))
    return chains


def handlers_of(chains: Mapping[type[Any], Chain]) -> dict[type[Any], Handler]:
    """Returns one function for each chain."""
    return {
        kind: reduce(lambda handler, wrap: wrap.add_to(handler), chain.wraps, chain.handler)
        for kind, chain in chains.items()
    }


@cache
def decoder_of(commands: tuple[type[Any], ...]) -> msgspec.msgpack.Decoder[Any]:
    """Returns a decoder for these commands, for a command that contains one as bytes."""
    return msgspec.msgpack.Decoder(reduce(or_, commands))
