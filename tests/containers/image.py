"""Builds the Containerfile without an engine or a registry, and unpacks the image into ROOT.

Debian's packages and this machine's Rust stand in for the two base images.
"""

from __future__ import annotations

import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

CHECKOUT = Path(__file__).parents[2]
FOLDER = Path(sys.prefix) / "image"
ROOT, DESCRIPTION = FOLDER / "root", FOLDER / "image.json"
_CERTIFICATES = "/etc/ssl/certs/ca-certificates.crt"


def run(*command) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def build(work: Path) -> None:
    def buildah(*arguments) -> str:
        storage = ["--root", work / "storage", "--runroot", work / "run", "--storage-driver", "vfs"]
        return run("buildah", *storage, *arguments)

    path = "PATH=/rust/bin:/usr/sbin:/usr/bin:/sbin:/bin"
    for name, packages in {"base": "python3-venv", "rust": "gcc,libc6-dev"}.items():
        include = f"--include=ca-certificates,{packages}"
        run("mmdebstrap", "--variant=apt", include, "bookworm", work / name)
        container = buildah("from", "scratch")
        buildah("copy", container, work / name, "/")
        buildah("config", "--env", path, container)
        buildah("commit", "--rm", container, name)
    # The build uses the same package mirrors as this machine.
    shared = [f"-v={f}:{f}:ro" for f in (_CERTIFICATES, "/etc/pip.conf") if Path(f).exists()]
    buildah(
        "bud", "--isolation=chroot", "--pull-never", "--tag=grampus", *shared,
        f"-v={run('rustc', '--print', 'sysroot')}:/rust:ro",
        "--build-arg=BASE=localhost/base", "--build-arg=RUST=localhost/rust", CHECKOUT,
    )  # fmt: skip
    shutil.rmtree(FOLDER, ignore_errors=True)
    FOLDER.mkdir()
    run("cp", "-a", buildah("mount", buildah("from", "--pull-never", "grampus")), ROOT)
    DESCRIPTION.write_text(buildah("inspect", "--type=image", "grampus"))


def build_if_outdated() -> None:
    sources = run(
        "git", "-C", CHECKOUT, "ls-files", "Containerfile", "pyproject.toml", "docs", "src", "raft"
    )
    changed = max((CHECKOUT / name).stat().st_mtime for name in sources.splitlines())
    if DESCRIPTION.exists() and DESCRIPTION.stat().st_mtime > changed:
        return
    with tempfile.TemporaryDirectory() as folder:
        Path(folder).chmod(0o755)  # apt downloads as another user
        build(Path(folder))
