"""Leaves tokens, rate limits and very large files to `huggingface_hub`.

Its import is slow, and only models from the hub need it.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from grampus.errors import Refused, ServerUnreachable
from grampus.sdk.models.hub.address import HubAddress

#: The hub serves larger files only through Xet.
MAX_HTTP_BYTES = 50 * 10**9


def get_token() -> str:
    """Returns the token that the library would send, or "". It renews one that has expired. Raises
    Refused."""
    from huggingface_hub.utils import get_token_to_send

    try:
        return str(get_token_to_send(None) or "")
    except Exception as error:
        raise Refused(f"your token for the hub can't be read: {error}") from error


def wait_for_rate_limit(url: str, headers: Mapping[str, str], timeout: float) -> None:
    """Returns when the hub answers again. Raises ServerUnreachable."""
    from huggingface_hub.utils import http_backoff

    try:
        http_backoff("HEAD", url, headers=dict(headers), timeout=timeout, retry_on_status_codes=429)
    except Exception as error:  # Each major version uses another HTTP library.
        raise _failure(error) from error


def download(endpoint: str, address: HubAddress, path: str, folder: Path) -> Path:
    """Returns the file, which is below `folder`. Raises ServerUnreachable."""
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
