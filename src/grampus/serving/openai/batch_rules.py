"""Decides which chats share the engine's batch. The others use `generate`, one after another."""

from __future__ import annotations

import secrets
from typing import Any

#: The most chats that a replica answers at once.
MAX_CHATS = 8
#: The size of the batch's cache in tokens. By default, it would take most of the machine's memory.
CACHE_TOKENS = 8192
#: A chat that grows beyond this many tokens leaves the batch, and continues alone.
MAX_CHAT_TOKENS = CACHE_TOKENS * 3 // 4
#: Callers' seeds end here. Larger ones stand for a chat without a seed.
MAX_SEED = (1 << 63) - 1


def make_up_seed() -> int:
    return MAX_SEED + 1 + secrets.randbits(63)


def count_batched_tokens(seed: int, prompt: int, most: int) -> int:
    """Returns how many tokens of an answer the batch may generate. A chat with a caller's seed
    gets none, because rounding depends on the other chats, and would change its answer."""
    return 0 if seed <= MAX_SEED else max(min(most, MAX_CHAT_TOKENS - prompt), 0)


def find_obstacle(config: Any) -> str:
    """Returns why a model can't be batched, or ""."""
    if config._attn_implementation != "sdpa":
        return "a batch would replace the model's attention"
    positions = str(getattr(config.get_text_config(), "rope_parameters", ""))
    if "dynamic" in positions or "longrope" in positions:
        return "a long chat would rescale the positions of the others"
    return ""
