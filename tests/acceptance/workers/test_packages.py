"""Grampus as people carry it to their machines: by the wheels of `make dist`, and by a git URL.

Both go into an empty environment outside of the checkout. There a server says what it lacks, and
the line that it names is what brings `grampus_raft`. pip fetches the libraries from its index.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import venv
import zipfile
from pathlib import Path

import pytest

from tests.support.processes.cluster import Site

ROOT = Path(__file__).parents[3]
#: Seconds, for Rust on a machine that does other things too.
BUILD = 900
#: Makes cargo compile without optimization, which changes nothing about where a wheel can be used.
QUICK = {
    "CARGO_PROFILE_RELEASE_LTO": "off",
    "CARGO_PROFILE_RELEASE_OPT_LEVEL": "0",
    "CARGO_PROFILE_RELEASE_CODEGEN_UNITS": "16",
}

pytestmark = [
    pytest.mark.peers,
    pytest.mark.raft,
    pytest.mark.timeout(2 * BUILD),
]


class Installed(Site):
    """A site whose servers run what is installed in an environment of its own."""

    def __init__(self, folder: Path, names: str, path: str) -> None:
        super().__init__(folder, names)
        self.bin = folder / "venv/bin"
        self.env["PATH"] = path
        venv.create(self.bin.parent, with_pip=True)

    def program(self, name: str) -> list[str]:
        return [str(self.bin / "grampus")]

    def install(self, what: str) -> None:
        self.run([str(self.bin / "python"), "-m", "pip", "install", "--no-compile", what])

    def check_manual(self) -> None:
        """The help names an installed folder that has every page, and all that they link to."""
        text = subprocess.check_output([self.bin / "grampus", "--help"], env=self.env, text=True)
        manual = Path(text.splitlines()[-1].strip())
        assert manual.is_relative_to(self.bin.parent)
        for source in (ROOT / "docs").rglob("*.md"):
            page = manual / source.relative_to(ROOT / "docs")
            without_code = re.sub(r"`[^`\n]*`", "", page.read_text())
            for link in re.findall(r"\]\(([^:#)\s]+\.\w+)[#)]", without_code):
                assert (page.parent / link).exists(), (page, link)

    def check_commit(self, checkout: Path) -> None:
        head = subprocess.check_output(["git", "-C", checkout, "rev-parse", "HEAD"], text=True)
        doctor = [self.bin / "grampus", "doctor", "--data", self.folder / "unused"]
        said = subprocess.run(doctor, env=self.env, capture_output=True, text=True, timeout=BUILD)
        assert re.search(rf"^ok +commit +{head[:12]}", said.stdout, re.MULTILINE)

    def install_what_is_named(self) -> str:
        """Types the line that a server names which finds no grampus_raft; that line."""
        code, said = self.launch("a", "--init").ended()
        assert code == 2, said
        match = re.search(r"grampus_raft, which is not installed.* run: (.+)\n", said)
        assert match, said
        self.run(["/bin/sh", "-c", match[1]])
        return match[1]

    def run(self, command: list[str]) -> None:
        done = subprocess.run(
            command, cwd=self.folder, env=self.env, capture_output=True, text=True, timeout=BUILD
        )
        assert done.returncode == 0, done.stdout + done.stderr


@pytest.fixture
def rust() -> str:
    """The folder of cargo."""
    path = f"{os.environ['PATH']}:{Path.home() / '.cargo/bin'}"
    if cargo := shutil.which("cargo", path=path):
        return str(Path(cargo).parent)
    # The summary of the tests counts what is skipped with these words.
    reason = "grampus_raft is not built: there is no Rust"
    if os.environ.get("CI") == "true":
        pytest.fail(reason, pytrace=False)
    pytest.skip(reason)


def test_wheels_make_a_cluster_where_there_is_no_rust(
    tmp_path: Path, rust: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    wheels = tmp_path / "wheels of today"
    make = {name: value for name, value in os.environ.items() if not name.startswith("MAKE")}
    subprocess.run(
        ["make", "dist", f"DIST={wheels}"], cwd=ROOT, env=make | QUICK, check=True, timeout=BUILD
    )
    (grampus,) = wheels.glob("grampus-*.whl")
    (raft,) = wheels.glob("grampus_raft-*.whl")
    assert re.search(r"-cp311-abi3-.*manylinux_2_17_\w+\.whl", raft.name)
    assert (2, 2) <= newest_glibc(raft) <= (2, 17)
    with zipfile.ZipFile(grampus) as files:
        names = files.namelist()
    assert [name for name in names if name.endswith(".md") and "/manual/" not in name] == [
        "grampus/console/static/licenses.md"
    ]

    monkeypatch.chdir(tmp_path)
    site = Installed(tmp_path / "site", "abc", path="/nowhere")
    try:
        site.install(str(grampus))
        site.check_manual()
        site.check_commit(ROOT)
        assert str(wheels) in site.install_what_is_named()
        site.grow()
        with site.client(servers="c") as client:
            assert client.cluster().leader in site.servers
    finally:
        site.end()


def newest_glibc(wheel: Path) -> tuple[int, ...]:
    """The newest version of which the library in that wheel wants a symbol."""
    with zipfile.ZipFile(wheel) as files:
        (library,) = (name for name in files.namelist() if name.endswith(".so"))
        wanted = re.findall(rb"\0GLIBC_(\d+)\.(\d+)", files.read(library))
    return max((int(major), int(minor)) for major, minor in wanted)


def test_a_git_url_brings_both_where_there_is_rust(
    tmp_path: Path, rust: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    sources = tmp_path / "sources"
    for name in ("src", "raft", "docs", "deploy", "examples"):
        ignored = shutil.ignore_patterns("target", "__pycache__", "Cargo.lock")
        shutil.copytree(ROOT / name, sources / name, ignore=ignored)
    for name in ("pyproject.toml", "LICENSE", *(page.name for page in ROOT.glob("*.md"))):
        shutil.copy(ROOT / name, sources)
    git = ["git", "-C", str(sources), "-c", "user.name=test", "-c", "user.email=test@localhost"]
    for words in (["init", "-q"], ["add", "."], ["commit", "-q", "--no-gpg-sign", "-m", "all"]):
        subprocess.run([*git, *words], check=True, timeout=60)

    monkeypatch.chdir(tmp_path)
    site = Installed(tmp_path / "site", "a", path=f"{rust}:{os.environ['PATH']}")
    # What `make raft` has compiled is used again.
    site.env["CARGO_TARGET_DIR"] = str(ROOT / "raft/target")
    try:
        site.install(f"git+{sources.as_uri()}")
        site.check_manual()
        site.check_commit(sources)
        line = site.install_what_is_named()
        assert re.search(rf"git\+{sources.as_uri()}@\w+#subdirectory=raft", line)
        site.found()
    finally:
        site.end()
