"""Finds a Rust that can build this crate, or downloads one into the user's cache.

maturin uses the same downloader, but only if there is no `cargo` at all. That leaves out the old
Rust of many distributions, and a failed download ends in a traceback.

As a script, it runs a command with that Rust: python rust_toolchain.py cargo test
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

DOWNLOADER = "puccinialin>=0.1.14"
_MANIFEST = Path(__file__).parents[1] / "Cargo.toml"
_OLDEST = tomllib.loads(_MANIFEST.read_text())["package"]["rust-version"]
_BY_HAND = (
    f"Install Rust {_OLDEST} or newer from https://rustup.rs or your distribution, and try again."
    " Or run `make dist` on another machine, and install its wheels here."
)


def find_rust() -> str | None:
    """Returns the folder of an installed cargo that is new enough."""
    for path in (None, os.path.expanduser("~/.cargo/bin")):
        if cargo := shutil.which("cargo", path=path):
            done = subprocess.run([cargo, "--version"], capture_output=True, text=True, timeout=600)
            if _version(done.stdout) >= _version(_OLDEST):
                return os.path.dirname(cargo)
    return None


def activate_rust() -> None:
    """Puts Rust on this process's PATH, or exits with advice."""
    has_own_linker = any(re.fullmatch("CARGO_TARGET_.*_LINKER", name) for name in os.environ)
    if not shutil.which("cc") and not has_own_linker:
        sys.exit(
            "error: building grampus_raft needs a C compiler. Run `sudo apt install gcc libc6-dev`"
            " or `sudo dnf install gcc`, and try again."
        )
    if folder := find_rust():
        if shutil.which("cargo") != os.path.join(folder, "cargo"):
            os.environ["PATH"] = os.pathsep.join([folder, *os.get_exec_path()])
    elif os.environ.get("MATURIN_NO_INSTALL_RUST"):
        sys.exit(f"error: MATURIN_NO_INSTALL_RUST forbids downloading Rust. {_BY_HAND}")
    else:
        _download()


def _download() -> None:
    try:
        from puccinialin import setup_rust
    except ImportError:  # With --no-build-isolation, nothing installs it.
        sys.exit(
            f"error: grampus_raft needs Rust {_OLDEST} or newer. To let the build download it, run"
            " `pip install puccinialin` and try again."
        )

    # Otherwise rustup complains about the distribution's Rust.
    os.environ["RUSTUP_INIT_SKIP_PATH_CHECK"] = "yes"
    try:
        os.environ.update(setup_rust())
    except Exception as error:
        sys.exit(f"error: grampus_raft needs Rust, and downloading it failed: {error}\n{_BY_HAND}")


def _version(text: str) -> tuple[int, int]:
    found = re.search(r"(\d+)\.(\d+)", text)
    return (int(found[1]), int(found[2])) if found else (0, 0)


if __name__ == "__main__":
    activate_rust()
    os.execvp(sys.argv[1], sys.argv[1:])
