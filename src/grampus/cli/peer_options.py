"""Checks the options with which servers found a cluster from a secret."""

from __future__ import annotations

from pathlib import Path

from grampus.cluster.shared_secret import read_secret
from grampus.config import read_listen
from grampus.consensus.members import MAX_MEMBERS
from grampus.errors import UsageError
from grampus.server.bootstrap.assembly import PeerOptions


def read_peer_options(
    peers: str | None, secret_file: Path | None, worker_secrets: Path | None, port: int
) -> PeerOptions | None:
    """`port` is for peers that are given without one. Raises UsageError."""
    if peers is None and secret_file is None and worker_secrets is None:
        return None
    if peers is None or secret_file is None:
        raise UsageError("to start from a secret, pass both --peers and --secret-file")
    addresses = sorted(_address(part.strip(), port) for part in peers.split(","))
    if len(set(addresses)) < len(addresses) or len(addresses) > MAX_MEMBERS:
        raise UsageError(f"--peers must list up to {MAX_MEMBERS} servers, each of them once")
    options = PeerOptions(tuple(addresses), read_secret(secret_file), worker_secrets)
    if worker_secrets is not None:
        for group in _groups(worker_secrets):
            options.read_worker_secret(group)
    return options


def _address(text: str, port: int) -> str:
    has_port = ":" in text.rpartition("]")[2]
    try:
        address = read_listen(text if has_port else f"{text}:{port}")
    except ValueError:
        raise UsageError(f"--peers: {text!r:.100} isn't HOST or HOST:PORT") from None
    if not address.port:
        raise UsageError(f"--peers: {text} needs a fixed port")
    return str(address)


def _groups(folder: Path) -> list[str]:
    try:
        # Kubernetes keeps hidden folders beside the files of a Secret.
        return [file.name for file in folder.iterdir() if not file.name.startswith(".")]
    except OSError as error:
        raise UsageError(
            f"--worker-secrets {folder} must be a folder with one file per group: {error.strerror}"
        ) from error
