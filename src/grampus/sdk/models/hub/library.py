"""Leaves tokens, rate limits and very large files to `huggingface_hub`, if it is installed."""

from __future__ import annotations

import shlex
import sys
from collections.abc import Mapping
from importlib.util import find_spec
from pathlib import Path

from grampus.errors import Refused, ServerUnreachable
from grampus.sdk.models.hub.address import HubAddress
from grampus.tasks.extras import installer

#: The hub serves larger files only through Xet.
MAX_HTTP_BYTES = 50 * 10**9


def is_installed() -> bool:
    return find_spec("huggingface_hub") is not None


def advise(purpose: str) -> str:
    """Returns a further sentence for an error that the library would have prevented, or ""."""
    command = shlex.join([*installer(sys.executable), "huggingface_hub"])
    return "" if is_installed() else f". To {purpose}, install the hub's client: {command}"


def get_token() -> str:
    """The library renews a token that has expired."""
    import huggingface_hub

    return str(huggingface_hub.get_token() or "")


def wait_for_rate_limit(url: str, headers: Mapping[str, str], timeout: float) -> None:
    """Returns when the hub answers again. Raises ServerUnreachable."""
    from huggingface_hub.utils import http_backoff

    try:
        http_backoff("HEAD", url, headers=headers, timeout=timeout, retry_on_status_codes=429)
    except Exception as error:  # Each major version uses another HTTP library.
        raise _failure(error) from error


def download(endpoint: str, address: HubAddress, path: str, folder: Path) -> Path:
    """Returns the file, which is below `folder`. Raises Refused and ServerUnreachable."""
    if not is_installed():
        raise Refused(f"{path} is too large for plain HTTP{advise('download it')}")
    from huggingface_hub import hf_hub_download

    repository, revision, _ = address
    try:
        return Path(
            hf_hub_download(
                repository, path, revision=revision, local_dir=folder, endpoint=endpoint
            )
        )
    except Exception as error:
        raise _failure(error) from error


def _failure(error: Exception) -> ServerUnreachable:
    return ServerUnreachable(f"the download failed: {error}. To resume, run the same command later")
