"""Unlisted files: those that a task leaves in its folder, and that nothing else keeps.

They go into the attempt's archive, below a prefix. Nobody has chosen to publish them, so only the
workflow's authors see them, and no other task gets them.
"""

from __future__ import annotations

from grampus.domain.scalars.size import describe_size

UNLISTED = ".grampus-unlisted/"
#: For all attempts of one run together.
MAX_UNLISTED_BYTES = 1024**3
#: Where the files that a task has written beside its inputs are kept.
BESIDE_INPUTS = "beside-inputs"
CURE = "List what you need in `files`, and the rest in `scratch`"
OVER_LIMIT = f"a run keeps at most {describe_size(MAX_UNLISTED_BYTES)} of files that aren't listed"
