"""What only the workers of 0.8, and code that was written for it, need from the SDK."""

from __future__ import annotations

#: Added to the args of a dynamic workflow's function. Without it, a worker of 0.8 would pass the
#: braces of a `template()` on to a task.
DRIVER_ARGS = {"data_rules": 3}
