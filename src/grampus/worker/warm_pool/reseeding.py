"""Gives a fork the seeds and other values that each fresh process has for itself."""

from __future__ import annotations

import os
import sys
import time
from typing import Any

_keeps_torch_seed = False


def keep_torch_seed() -> None:
    """Call it if the import of the user's module has chosen PyTorch's seed."""
    global _keeps_torch_seed
    _keeps_torch_seed = True


def reseed() -> None:
    """Seeds the global generators. SciPy, pandas and scikit-learn use NumPy's, and `random` reseeds
    itself."""
    if (numpy_random := sys.modules.get("numpy.random")) is not None:
        numpy_random.seed()
    generator = getattr(sys.modules.get("torch"), "default_generator", None)
    if generator is not None and not _keeps_torch_seed:
        generator.seed()


def reset_start() -> None:
    """Tells the standard library when and where the process started."""
    modules: dict[str, Any] = sys.modules
    if (logging := modules.get("logging")) is not None:
        is_nanoseconds = isinstance(getattr(logging, "_startTime", None), int)
        now = time.time_ns()
        logging._startTime = now if is_nanoseconds else now / 1e9
    if (threading := modules.get("threading")) is not None:
        threading.current_thread()._native_id = threading.get_native_id()
    if (process := modules.get("multiprocessing.process")) is not None:
        process.ORIGINAL_DIR = os.getcwd()
        process.current_process().authkey = os.urandom(32)
