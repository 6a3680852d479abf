"""Pulls images and exports their files, with podman or docker. Neither of them runs a container.

Their logins, mirrors and proxies apply, because they get the worker's environment variables.
"""

from __future__ import annotations

import asyncio
import os
import platform
import re
import shutil
import signal
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

import msgspec
from msgspec import Struct

from grampus.tasks.installer.process import bound_to_parent
from grampus.worker.staging.environments.environment_build import EnvironmentFailed

#: Time limits for a pull or an export, and for any other command.
TRANSFER_TIMEOUT_S, COMMAND_TIMEOUT_S = 3600.0, 120.0
#: How much of a command's output is kept, in bytes.
_MAX_OUTPUT = 1 << 20
#: The names that images have for the results of `platform.machine`.
_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
#: How both programs say that a registry can't be reached. Any other failure may be a refusal.
_UNREACHABLE = re.compile(
    "no such host|no route to host|network is unreachable|connection refused|i/o timeout"
    "|server misbehaving|failure in name resolution|handshake timeout|Client.Timeout exceeded"
    "|502 Bad Gateway|503 Service Unavailable|504 Gateway Time",
    re.IGNORECASE,
)
_REFUSED = re.compile(
    "unauthorized|denied|forbidden|authentication|manifest unknown", re.IGNORECASE
)
#: Files belong to the worker's user, who has to be able to read and delete all of them.
_EXPORT = """
{ "$1" export "$2" || : > "$3.failed"; } |
  tar -x -p -f - -C "$3" --no-same-owner --anchored --exclude='dev/*' --exclude='./dev/*' &&
  ! [ -e "$3.failed" ] && chmod -R u+rwX,ug-s "$3"
"""


class _Config(Struct, rename="pascal"):
    env: list[str] | None = None
    user: str | None = None


class Inspected(Struct, rename="pascal"):
    """The fields of `image inspect` that podman and docker have in common."""

    id: str
    architecture: str = ""
    config: _Config | None = None
    repo_digests: list[str] | None = None

    def describe(self, image: str) -> str:
        """Returns the name `image` with its digest, or with its ID if no registry has it."""
        if "@" in image:
            return image
        name = re.sub(r"^docker\.io/|:[^:/]*$", "", image)
        for repository, _, digest in (each.partition("@") for each in self.repo_digests or ()):
            # One of the two may leave out `docker.io/library/`.
            if f"/{name}".endswith(f"/{repository}") or repository.endswith(f"/{name}"):
                return f"{image}@{digest}"
        return f"{image} (ID sha256:{self.id.rpartition(':')[2]})"

    @property
    def user(self) -> str:
        return (self.config and self.config.user) or ""

    @property
    def name(self) -> str:
        return self.id.rpartition(":")[2][:32]

    @property
    def variables(self) -> dict[str, str]:
        lines = (self.config and self.config.env) or ()
        return {name: text for name, _, text in (line.partition("=") for line in lines) if name}


def find_engine(path: str | None) -> str | None:
    return shutil.which("podman", path=path) or shutil.which("docker", path=path)


def has_programs(path: str | None) -> bool:
    """Returns True if the programs that images need are in this PATH."""
    return bool(shutil.which("bwrap", path=path) and find_engine(path))


def _is_local_name(image: str, found: Inspected, pull_log: str) -> bool:
    """Returns True if a name that can't be pulled stands for an image of this machine.

    A digest doesn't prove a pull, because podman and containerd also give one to built images."""
    name = re.sub(r":[^:/]*$", "", image)
    if any(each.startswith(f"localhost/{name}@") for each in found.repo_digests or ()):
        return True
    # Docker looks for such a name among its official images, which need no login.
    return "/" not in name and "repository does not exist" in pull_log


class Engine:
    """podman or docker. All methods raise EnvironmentFailed and OSError."""

    def __init__(self, program: str, environ: Mapping[str, str]) -> None:
        self._program = program
        self._env = {name: text for name, text in environ.items() if name[:8] != "GRAMPUS_"}

    async def check(self) -> None:
        """Raises EnvironmentFailed, with advice after the last "; ", if no pull could work."""
        name = os.path.basename(self._program)
        what = f"{name} does not work"
        try:
            await self._run([self._program, "images", "--quiet"], what)
        except EnvironmentFailed as error:
            advice = f"run `{name} info` as the worker's user, who needs " + (
                "a home folder" if name == "podman" else "access to a running daemon"
            )
            raise EnvironmentFailed(f"{error}; {advice}", error.log) from None
        if name == "podman" and os.geteuid() and await self._has_one_uid():
            raise EnvironmentFailed(
                "podman cannot unpack images without a range of IDs; install uidmap, add the"
                " worker's user to /etc/subuid and /etc/subgid, and run `podman system migrate`"
            )

    async def _has_one_uid(self) -> bool:
        with suppress(EnvironmentFailed):  # A remote podman has no `unshare`.
            ranges = await self._run([self._program, "unshare", "cat", "/proc/self/uid_map"], "")
            if ranges.split()[2:] == [b"1"]:
                return b"ignore_chown_errors" not in await self._run([self._program, "info"], "")
        return False

    async def fetch(self, image: str) -> tuple[Inspected, str]:
        """Pulls an image if it can have changed. If its registry can't be reached, or the copy on
        this machine came from no registry, returns that copy and why it may be outdated."""
        if image.startswith("localhost/"):  # podman's name for images without a registry.
            return await self._inspect(image, "is not on this worker"), ""
        if "@" in image:
            with suppress(EnvironmentFailed):
                return await self._inspect(image), ""
        try:
            pull = [self._program, "pull", "--", image]
            await self._run(pull, f"image {image} cannot be pulled", TRANSFER_TIMEOUT_S)
        except EnvironmentFailed as error:
            is_unreachable = _UNREACHABLE.search(str(error)) and not _REFUSED.search(error.log)
            with suppress(EnvironmentFailed):
                found = await self._inspect(image)
                if _is_local_name(image, found, error.log):
                    return found, ""
                if is_unreachable or not found.repo_digests:
                    return found, str(error)
            raise EnvironmentFailed(
                f"{error}{await self._advice(image, error)}", error.log
            ) from None
        return await self._inspect(image), ""

    async def _advice(self, image: str, error: EnvironmentFailed) -> str:
        with suppress(EnvironmentFailed):
            await self._inspect(image)
            local = f"localhost/{image.rpartition('/')[2]}"
            return f"; to run this worker's own copy instead, tag it and name it as {local}"
        if "short-name" in error.log:  # Unlike docker, podman assumes no registry.
            return f"; name its registry, such as docker.io/{image}"
        return ""

    async def _inspect(self, image: str, problem: str = "cannot be inspected") -> Inspected:
        what = f"image {image} {problem}"
        output = await self._run([self._program, "image", "inspect", "--", image], what)
        try:
            found, *_ = msgspec.json.decode(output, type=list[Inspected])
        except (msgspec.DecodeError, ValueError) as error:
            raise EnvironmentFailed(f"{what}: unexpected output: {error}") from None
        if not found.name.isalnum():
            raise EnvironmentFailed(f"{what}: unexpected ID {found.id!r}")
        return found

    async def export(self, image: str, found: Inspected, root: Path, container: str) -> None:
        """Writes the files of an image to the empty folder `root`. `container` is a name that only
        this worker uses, so that it can remove what an interrupted export has left."""
        own = _ARCHITECTURES.get(platform.machine())
        if own and found.architecture not in ("", own):
            raise EnvironmentFailed(
                f"image {image} is built for {found.architecture}, but this worker needs {own}:"
                f" build it with --platform linux/{own}"
            )
        what, program = f"image {image} cannot be unpacked", self._program
        remove = [program, "rm", "--force", "--volumes", container]
        with suppress(EnvironmentFailed):
            await self._run(remove, what)
        create = ["create", "--name", container, "--network=none", "--entrypoint=/bin/sh"]
        await self._run([program, *create, found.id], what, TRANSFER_TIMEOUT_S)
        try:
            export = ["/bin/sh", "-c", _EXPORT, "sh", program, container, str(root)]
            await self._run(export, what, TRANSFER_TIMEOUT_S)
        except EnvironmentFailed:
            with suppress(EnvironmentFailed):
                await self._run(remove, what)
            raise
        with suppress(EnvironmentFailed):
            await self._run(remove, what)

    async def _run(self, argv: Sequence[str], what: str, limit_s: float | None = None) -> bytes:
        return await run(argv, self._env, what, limit_s)


async def run(
    argv: Sequence[str], env: Mapping[str, str], what: str, limit_s: float | None = None
) -> bytes:
    """Runs a command and returns its stdout. Raises EnvironmentFailed with a text that begins with
    `what`. Its processes are killed at the time limit, and if this is cancelled."""
    limit_s = limit_s or COMMAND_TIMEOUT_S
    # Files, because a pipe stays open as long as any process that the command has left behind.
    with tempfile.TemporaryFile() as out, tempfile.TemporaryFile() as err:
        process = await asyncio.create_subprocess_exec(
            *bound_to_parent(argv),
            stdin=asyncio.subprocess.DEVNULL, stdout=out, stderr=err, env=env, cwd="/",
            start_new_session=True,
        )  # fmt: skip
        reason = ""
        try:
            async with asyncio.timeout(limit_s):
                code = await process.wait()
        except TimeoutError:
            code, reason = 1, f"it did not finish within {limit_s / 60:g} minutes"
        finally:
            if process.returncode is None:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
        if not code:
            return os.pread(out.fileno(), _MAX_OUTPUT, 0)
        start = max(0, os.fstat(err.fileno()).st_size - _MAX_OUTPUT)
        log = os.pread(err.fileno(), _MAX_OUTPUT, start).decode(errors="replace")
    raise EnvironmentFailed(f"{what}: {reason or _reason(log) or f'exit code {code}'}", log)


def _reason(log: str) -> str:
    """Returns the line of a failed command's stderr that says why."""
    lines = [line.strip() for line in log.splitlines() if line.strip()]
    errors = [line for line in lines if line.startswith("Error") or "No space left" in line]
    return next(iter(errors[:1] or lines[-1:]), "").removeprefix("Error: ")[:500]
