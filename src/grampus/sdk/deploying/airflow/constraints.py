"""Finds and downloads constraints files, such as those that Airflow publishes."""

from __future__ import annotations

import re
import time
from pathlib import Path

from grampus.domain.definition.requirements import CONSTRAINT
from grampus.errors import InvalidInput, Problem
from grampus.sdk.deploying.airflow.installation import in_repository
from grampus.sdk.tracing.requirement_files import MAX_BYTES, read_requirements

_TIMEOUT_S = 30
#: Airflow's own files don't pin Airflow, but their URL names its version.
_RELEASE = re.compile(r"/constraints-(\d+\.\d+\.\d+)/")


class ConstraintFiles:
    """Locates the files that a project names. Downloads go to the folder `scratch`."""

    def __init__(self, root: Path, scratch: Path) -> None:
        self._root, self._scratch = root, scratch
        #: The version of Airflow in a URL, or "".
        self.release = ""

    def locate(self, name: str, folder: Path) -> Path:
        """Returns the file for a URL, a path in Airflow's container, or a path in `folder`. Raises
        InvalidInput."""
        name = name.strip("\"'")
        if name.startswith(("http://", "https://")):
            if found := _RELEASE.search(name):
                self.release = found[1]
            path = self._scratch / "constraints.txt"
            path.write_bytes(_download(name))
            return path
        name = name.removeprefix("file://").removeprefix("file:")
        if name.startswith(("/", "$")) and (inside := in_repository(name)):
            return self._root / inside if (self._root / inside).is_file() else Path(name)
        return folder / name

    def read(self, name: str) -> list[str]:
        """Returns a file as lines of `requires`. Raises InvalidInput."""
        lines = read_requirements(self.locate(name, self._root))
        return [line if line.startswith("-") else f"{CONSTRAINT} {line}" for line in lines]


def _download(url: str) -> bytes:
    def failure(reason: str) -> InvalidInput:
        shown = re.sub(r"//[^/]*@", "//", url).partition("?")[0]
        text = f"the constraints at {shown} can't be downloaded: {reason}"
        return InvalidInput(
            [Problem(f"{text}. Save the file in your project, and name it instead")]
        )

    if "$" in url:
        raise failure("variables in the URL aren't expanded")
    data, deadline = b"", time.monotonic() + _TIMEOUT_S
    import httpx  # It takes long, and every deployment imports this module.

    try:
        with httpx.stream("GET", url, timeout=_TIMEOUT_S, follow_redirects=True) as response:
            if not response.is_success:
                raise failure(f"the server answered {response.status_code}")
            for chunk in response.iter_bytes():
                data += chunk
                if len(data) > MAX_BYTES or time.monotonic() > deadline:
                    raise failure("the file is too large, or the server too slow")
    except (httpx.HTTPError, httpx.InvalidURL) as error:
        raise failure(str(error) or type(error).__name__) from None
    return data
