"""Gives each warm attempt the state of PyTorch's global generator that a fresh process would have.

PyTorch seeds the generator at random when it is imported, and a fork inherits that state. Only the
CPU's generator matters here, because a module that has initialized a GPU starts cold.
"""

from __future__ import annotations

import sys
from typing import Any


class TorchGenerator:
    """Compares the generator with its state right after the import of PyTorch."""

    def __init__(self) -> None:
        self._seed: int | None = None
        self._state: list[int] | None = None
        self._keeps_state = False

    def record_state(self) -> None:
        """Call it when PyTorch may just have been imported."""
        if (generator := _find_generator()) is not None:
            self._seed, self._state = generator.initial_seed(), generator.get_state().tolist()

    def check_import(self) -> bool:
        """Returns True if the import of the user's module has seeded the generator or drawn from
        it."""
        if (generator := _find_generator()) is None:
            return False
        self._keeps_state = self._seed not in (None, generator.initial_seed())
        return bool(generator.get_state().tolist() != self._state)

    def reseed(self) -> None:
        """Called in each fork. Seeds the generator at random, unless the import chose a seed."""
        if not self._keeps_state and (generator := _find_generator()) is not None:
            generator.seed()


def gives_random_seed(called: Any) -> bool:
    """Returns True for the methods of a PyTorch generator that choose or reveal a random seed."""
    generator = _find_generator()
    return (
        generator is not None
        and isinstance(getattr(called, "__self__", None), type(generator))
        and called.__name__ in ("seed", "initial_seed")
    )


def _find_generator() -> Any:
    return getattr(sys.modules.get("torch"), "default_generator", None)


TORCH_GENERATOR = TorchGenerator()
