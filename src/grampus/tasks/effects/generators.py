"""Knows which random generators have a seed, and notices draws that only change their state."""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from grampus.tasks.effects.kinds import Effect, Kind
from grampus.tasks.effects.sources import NUMPY_RANDOM

TORCH = "torch"
#: Marks an instance of `random.Random` that chose its own seed. Libraries such as Faker make one
#: on import.
_UNSEEDED = "_grampus_unseeded"


class _State(NamedTuple):
    #: NumPy doesn't tell.
    seed: int | None
    position: object


class Generators:
    def __init__(self) -> None:
        #: The modules whose global generator has got a seed.
        self.seeded: set[str] = set()
        self._states: dict[str, _State | None] = {}

    def on_call(self, path: str, args: Sequence[Any], kwargs: Mapping[str, Any]) -> Kind | None:
        """Returns the effect of a function that seeds a generator or draws from it."""
        module, _, name = path.rpartition(".")
        instance = None
        if module == "random.Random":
            module, instance, args = "random", args[0], args[1:]
        seed = args[0] if args else kwargs.get("a", kwargs.get("seed"))
        if instance is not None and instance is not vars(sys.modules["random"])["_inst"]:
            if name == "seed":
                vars(instance)[_UNSEEDED] = seed is None
            return Kind.RANDOM if vars(instance).get(_UNSEEDED) else None
        if name != "seed":
            self._states.pop(module, None)  # This call explains the next change.
            return self._kind_of_draw(module)
        if seed is None:
            self.seeded.discard(module)
        else:
            self.seeded.add(module)
        return Kind.SEED

    def record_state(self, module: str) -> None:
        """Call it when NumPy's or PyTorch's generator has just been created."""
        self._states[module] = _read_state(module)

    def find_draws(self) -> list[Effect]:
        """Returns the uses of NumPy's and PyTorch's global generators since the last call."""
        found = []
        for module in (NUMPY_RANDOM, TORCH):
            old = self._states.get(module)
            new = self._states[module] = _read_state(module)
            if old is not None and new is not None and old != new:
                if old.seed != new.seed:
                    self.seeded.add(module)
                found.append(Effect(self._kind_of_draw(module), f"used randomness from {module}"))
        return found

    def _kind_of_draw(self, module: str) -> Kind:
        return Kind.SEEDED_DRAW if module in self.seeded else Kind.RANDOM


def _read_state(module: str) -> _State | None:
    names = getattr(sys.modules.get(module), "__dict__", {})
    if module == TORCH and (generator := names.get("default_generator")) is not None:
        return _State(generator.initial_seed(), generator.get_state().tolist())
    if module == NUMPY_RANDOM and "get_state" in names:
        state = names["get_state"](legacy=False)["state"]
        return _State(None, (int(state["key"][0]), state["pos"]) if "pos" in state else repr(state))
    return None
