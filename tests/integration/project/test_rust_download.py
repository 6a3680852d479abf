"""The build backend of grampus_raft, with maturin's real hooks and downloader, and a mock of
rustup's server. Scripts stand in for the compilers."""

from __future__ import annotations

import os
import subprocess
import sys
import threading
import tomllib
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

RAFT = Path(__file__).parents[3] / "raft"
BUILD_SYSTEM = tomllib.loads((RAFT / "pyproject.toml").read_text())["build-system"]
BUILD = f"""
import sys
sys.path[:0] = {BUILD_SYSTEM["backend-path"]}
import {BUILD_SYSTEM["build-backend"]} as backend
print(backend.get_requires_for_build_wheel())
backend.build_wheel(sys.argv[1])
"""
RUSTUP = b"""#!/bin/sh
PATH=/usr/bin:/bin
mkdir -p "$CARGO_HOME/bin"
printf '#!/bin/sh\\necho cargo 1.200.0' > "$CARGO_HOME/bin/cargo"
chmod +x "$CARGO_HOME/bin/cargo"
"""


class Mirror(BaseHTTPRequestHandler):
    def do_HEAD(self):
        self.send_response(self.server.status)
        self.end_headers()

    def do_GET(self):
        self.server.downloads += 1
        self.do_HEAD()
        self.wfile.write(self.server.installer)


class Builder:
    """A machine without Rust. Its "wheel" contains the version of the cargo that built it."""

    def __init__(self, home, mirror):
        self.home, self.mirror, self.wheel = home, mirror, home / "out/raft.whl"
        self.wheel.parent.mkdir()
        self.program("bin/cc", "")
        self.program("bin/maturin", 'cargo --version > "$HOME/raft.whl"; echo "$HOME/raft.whl"')

    def program(self, name, script):
        file = self.home / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(f"#!/bin/sh\n{script}\n")
        file.chmod(0o755)

    def python(self, *arguments, **variables):
        env = {
            "HOME": str(self.home),
            "PATH": str(self.home / "bin"),
            "PYTHONPATH": os.environ.get("PYTHONPATH", ""),
            "RUSTUP_UPDATE_ROOT": f"http://127.0.0.1:{self.mirror.server_port}",
        }
        command = [sys.executable, *arguments]
        return subprocess.run(
            command, cwd=RAFT, env=env | variables, capture_output=True, text=True
        )

    def build(self, **variables):
        return self.python("-c", BUILD, self.wheel.parent, **variables)


@pytest.fixture
def builder(tmp_path):
    with HTTPServer(("127.0.0.1", 0), Mirror) as mirror:
        mirror.status, mirror.installer, mirror.downloads = 200, RUSTUP, 0
        threading.Thread(target=mirror.serve_forever, args=[0.01]).start()
        yield Builder(tmp_path, mirror)
        mirror.shutdown()


@pytest.mark.parametrize("cargo", [None, "echo cargo 1.84.1", "echo no toolchain >&2; exit 1"])
def test_rust_is_downloaded_if_it_is_missing_old_or_broken(builder, cargo):
    if cargo:
        builder.program("bin/cargo", cargo)
    done = builder.build()
    assert done.returncode == 0, done.stderr
    assert "['puccinialin" in done.stdout
    assert builder.wheel.read_text() == "cargo 1.200.0\n"
    assert "rustup.rs" not in done.stderr
    assert not (builder.home / ".cargo").exists()


def test_the_makefile_s_commands_share_one_download(builder):
    for _ in range(2):
        done = builder.python("backend/rust_toolchain.py", "maturin")
        assert done.stdout.endswith("raft.whl\n"), done.stderr
    assert builder.mirror.downloads == 1


@pytest.mark.parametrize("folder", ["bin", ".cargo/bin"])
def test_an_installed_rust_is_used(builder, folder):
    builder.program("bin/cargo", "echo cargo 1.63.0")
    builder.program(f"{folder}/cargo", "echo cargo 1.85.0")
    assert builder.build().stdout.startswith("[]")
    assert builder.wheel.read_text() == "cargo 1.85.0\n"
    assert builder.mirror.downloads == 0


@pytest.mark.parametrize(("status", "installer"), [(403, b""), (200, b"#!/bin/sh\nexit 1")])
def test_a_failed_download_explains_the_manual_way(builder, status, installer):
    builder.mirror.status, builder.mirror.installer = status, installer
    done = builder.build()
    assert done.returncode == 1
    assert "Install Rust 1.85 or newer from https://rustup.rs" in done.stderr
    assert "Traceback" not in done.stderr


def test_a_build_without_isolation_names_the_missing_downloader(builder):
    script = f"import sys; sys.modules['puccinialin'] = None{BUILD}"
    done = builder.python("-c", script, builder.wheel.parent)
    assert "pip install puccinialin" in done.stderr
    assert "Traceback" not in done.stderr


def test_nothing_is_downloaded_if_that_is_forbidden_or_in_vain(builder):
    assert "forbids downloading" in builder.build(MATURIN_NO_INSTALL_RUST="1").stderr
    (builder.home / "bin/cc").unlink()
    assert "needs a C compiler" in builder.build().stderr
    assert builder.mirror.downloads == 0
