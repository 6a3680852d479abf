"""The apply versions that this program knows. Their schemas are in `migrations/`.

The apply version of a ledger is stored in the ledger. A new file starts with OLDEST_APPLIED, and
the command `commands.RaiseVersion` increases it.

The rules of a released version never change. A handler that decides differently, a new command or a
new column belongs to the next version (`apply_versions.py`), which keeps all other rules.
"""

from __future__ import annotations

from grampus.ledger.apply_versions import OLDEST_APPLIED as OLDEST_APPLIED
from grampus.ledger.dispatch.dispatcher import command_types as command_types

#: The newest version that is released. Handlers and scripts of a later one may still change.
RELEASED = 15
#: The newest version that this program knows.
NEWEST = 16


def newest() -> int:
    """Returns the newest apply version that this program knows."""
    return NEWEST
