"""Packs the Containerfile's image for an engine in a guest."""

from __future__ import annotations

import hashlib
import json
import sys
import tarfile
from pathlib import Path

from tests.containers import image
from tests.platforms import programs
from tests.platforms.debian import cached, run


def _base() -> Path:
    """Returns the image without the package `grampus`. Building it takes minutes, so each version
    of the package gets a layer of its own."""

    def build(folder):
        image.build_if_outdated()
        run("cp", "-a", image.ROOT, folder / "root")
        (site,) = folder.glob("root/opt/grampus/lib/*/site-packages")
        run("rm", "-r", site / "grampus", *site.glob("grampus-*"))
        run("tar", "-C", folder / "root", "-cf", folder / "layer.tar", ".")
        config = json.loads(image.DESCRIPTION.read_text())["OCIv1"]["config"]
        (folder / "config.json").write_text(json.dumps(config))

    return cached("image", programs.files_of("Containerfile", "pyproject.toml", "raft"), build)


def _package(version: str) -> Path:
    root = _base() / "root"
    (site,) = (path.relative_to(root) for path in root.glob("opt/grampus/lib/*/site-packages"))

    def build(folder):
        target, uv = folder / "root" / site, Path(sys.prefix) / "bin/uv"
        source = programs.source(version)
        run(uv, "pip", "install", "--no-deps", "--refresh", "--target", target, source)
        run("rm", "-r", target / "bin")
        # As pip does. In a guest, compiling would take minutes at each start.
        script = 'mount --bind "$1" "$0/mnt"; chroot "$0" /usr/bin/python3 -m compileall -q /mnt'
        run("unshare", "--mount", "sh", "-ec", script, root, target)
        run("tar", "-C", folder / "root", "-cf", folder / "layer.tar", ".")

    return cached(f"{version}-layer", (programs.inputs_of(version), site), build)


def _digest(path: Path) -> str:
    with path.open("rb") as file:
        return f"sha256:{hashlib.file_digest(file, 'sha256').hexdigest()}"


def write_archive(path: Path) -> None:
    """Writes what `docker save` would, with the tags `grampus:release` and `grampus:checkout`.
    `grampus:pause` does nothing, for a kubelet."""
    config = json.loads((_base() / "config.json").read_text())
    images = {
        "release": (config, [_base(), _package("release")]),
        "checkout": (config, [_base(), _package("checkout")]),
        "pause": ({"Entrypoint": ["/bin/sleep", "infinity"]}, [_base()]),
    }
    files, manifest = {}, []
    for tag, (settings, folders) in images.items():
        layers = {f"{folder.name}.tar": folder / "layer.tar" for folder in folders}
        rootfs = {"type": "layers", "diff_ids": list(map(_digest, layers.values()))}
        description = {"architecture": "amd64", "os": "linux", "config": settings, "rootfs": rootfs}
        files |= layers | {f"{tag}.json": path.with_name(f"{tag}.json")}
        files[f"{tag}.json"].write_text(json.dumps(description))
        manifest += [{"Config": f"{tag}.json", "RepoTags": [f"grampus:{tag}"], "Layers": [*layers]}]
    files["manifest.json"] = path.with_name("manifest.json")
    files["manifest.json"].write_text(json.dumps(manifest))
    with tarfile.open(path, "w") as archive:
        for name, file in files.items():
            archive.add(file, name)
