"""The newest apply version whose workflow definitions this program can read and execute.

Wardens and workers report it, so that tasks with newer features are assigned to workers of a newer
release. It is the highest version in `required_version.NEW_FEATURES`, which a test compares. It has
a module of its own because a warden must import as little as possible.
"""

from __future__ import annotations

DEFINITIONS_VERSION = 16
#: That of the previous release. Older workers and wardens are refused.
OLDEST_DEFINITIONS, OLDEST_RELEASE = 15, "0.8"
