"""Returns a server's unused memory to the operating system.

Python rarely runs a full collection in a server, so the scheduler of each past term would stay. And
glibc keeps what each thread has freed, such as the buffers of blobs.
"""

from __future__ import annotations

import asyncio
import ctypes
import gc


async def release_unused_memory() -> None:
    gc.collect()  # `system.garbage_collector` keeps it short.
    if trim := getattr(ctypes.CDLL(None), "malloc_trim", None):
        await asyncio.to_thread(trim, ctypes.c_size_t(0))
