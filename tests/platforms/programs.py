"""Installs Grampus for the guests. This happens outside them, where it is much faster and the
package index is within reach."""

from __future__ import annotations

import hashlib
import shlex
import shutil
from functools import cache
from importlib.metadata import distribution
from pathlib import Path

from tests.platforms import debian, manual
from tests.platforms.debian import cached, run
from tests.platforms.manual import CHECKOUT

RELEASE = "f225d62d"
_SOURCES = ("pyproject.toml", "README.md", "LICENSE", "docs", "src")
_SITE = f"grampus/lib/python{debian.PYTHON}/site-packages"
#: With these files, pip reaches the same index as on this machine.
_SHARED = ("/etc/resolv.conf", "/etc/hosts", "/etc/pip.conf", "/etc/ssl/certs/ca-certificates.crt")


def files_of(*paths: str) -> dict[str, str]:
    """Returns the hash of each file of the checkout under `paths`."""
    listed = run("git", "-C", CHECKOUT, "ls-files", "-co", "--exclude-standard", *paths)
    names = [name for name in listed.splitlines() if (CHECKOUT / name).exists()]
    return {name: hashlib.sha256((CHECKOUT / name).read_bytes()).hexdigest() for name in names}


@cache
def source(version: str) -> Path:
    """Returns a folder with the source of the `release` or the `checkout`. A test run keeps using
    this copy while you edit."""

    def export_release(folder):
        run("git", "-C", CHECKOUT, "archive", "-o", folder / "source.tar", RELEASE, *_SOURCES)
        run("tar", "-xf", "source.tar", cwd=folder)

    if version == "release":
        return cached("release-source", RELEASE, export_release)
    files = files_of(*_SOURCES)
    return cached(
        "checkout-source", files, lambda to: run("cp", "--parents", *files, to, cwd=CHECKOUT)
    )


def inputs_of(version: str) -> str:
    return (source(version) / "inputs").read_text()


def in_debian(script: str, mounts: dict[str, Path]) -> None:
    """Runs a script as root in the guests' system. Only its changes in `mounts` last."""
    layer = debian.CACHE / "layer"
    layer.mkdir(exist_ok=True)
    (debian.CACHE / "pip").mkdir(exist_ok=True)
    mounts = mounts | {"/dev": Path("/dev"), "/root/.cache/pip": debian.CACHE / "pip"}
    mounts |= {name: Path(name) for name in _SHARED if Path(name).exists()}
    lower = shlex.quote(f"lowerdir={debian.packages()}")
    lines = [
        'mount -t tmpfs layer .; cd "$PWD"; mkdir upper work root',
        f"mount -t overlay -o {lower},upperdir=upper,workdir=work debian root",
    ]
    for target, origin in mounts.items():
        make = "mkdir -p" if origin.is_dir() else "install -D /dev/null"
        lines += [f"{make} root{target}; mount --bind {shlex.quote(str(origin))} root{target}"]
    # Real sudo would drop the variables that lead pip to a mirror.
    inside = f'sudo() {{ "$@"; }}; export HOME=/root PATH=/usr/sbin:/usr/bin\n{script}'
    lines += [shlex.join(["chroot", "root", "bash", "-ec", inside])]
    run("unshare", "--mount", "sh", "-ec", "\n".join(lines), cwd=layer)


def _add_raft(site: Path) -> None:
    """Copies the extension that `make raft` has built. It works with every supported Python."""
    raft = distribution("grampus_raft")
    for name in {file.parts[0] for file in raft.files}:
        shutil.copytree(raft.locate_file(name), site / name, dirs_exist_ok=True)


def installation(version: str) -> Path:
    """Returns a folder with `disk`, which is a guest's /opt after the manual's installation, and
    `wheels`, from which a guest can upgrade to this version."""
    dependencies = (source(version) / "pyproject.toml").read_text()
    opt = cached(f"{version}-opt", (debian.SUITE, dependencies), lambda _: None)

    def build(folder):
        mounts = {"/opt": opt, "/source": source(version), "/out": folder}
        script = f"cd /source\n{manual.INSTALL}"
        if version == "checkout":
            script += "\n/opt/grampus/bin/pip wheel -w /out/wheels ."
        in_debian(script, mounts)
        _add_raft(opt / _SITE)
        debian.make_disk(opt, folder / "disk", "1G")

    return cached(version, (inputs_of(version), manual.INSTALL, files_of("raft")), build)


def arm_installation() -> Path:
    """The same for the checkout on ARM64, without `grampus_raft`."""
    x86 = installation("checkout")

    def build(folder):
        (folder / "opt").mkdir()
        script = f"""
            python3 -m venv --without-pip /opt/grampus
            /x86/grampus/bin/python -m pip install --only-binary :all: --target /opt/{_SITE} \
                --platform manylinux2014_aarch64 --platform manylinux_2_28_aarch64 \
                /wheels/grampus-*.whl
            cp /x86/grampus/bin/grampus /opt/{_SITE}/bin/uv /opt/grampus/bin"""
        mounts = {"/opt": folder / "opt", "/wheels": x86 / "wheels"}
        in_debian(script, mounts | {"/x86": debian.CACHE / "checkout-opt"})
        debian.make_disk(folder / "opt", folder / "disk", "1G")

    return cached("checkout-arm", inputs_of("checkout"), build)
