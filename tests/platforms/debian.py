"""Builds the Debian systems that the guests boot, and keeps them in build/platforms.

They contain no Grampus, so they outlast changes of the source. See `programs.py` for that.
"""

from __future__ import annotations

import hashlib
import lzma
import shutil
import subprocess
import uuid
from collections.abc import Callable
from pathlib import Path

from tests.platforms.manual import CHECKOUT

CACHE = CHECKOUT / "build/platforms"
SUITE, PYTHON = "trixie", "3.13"
_AGENT = Path(__file__).with_name("agent.sh")
_PACKAGES = (
    "systemd-sysv,dbus,dbus-user-session,libpam-systemd,sudo,adduser,mount,procps,iproute2,"
    "python3-venv,ca-certificates,curl,openssl,mawk,busybox-static,"
    "docker.io,docker-cli,docker-compose,kmod"
)
_ARM_PACKAGES = "bash,dash,coreutils,base-files,python3,curl,busybox-static,linux-image-arm64"
_LEFT_OUT = ("/usr/share/doc/*", "/usr/share/locale/*", "*/kernel/sound/*", "*/drivers/gpu/*")
_MODULES = ("crc32c_generic", "virtio_pci", "virtio_blk", "ext4", "9pnet_virtio", "9p")
_UML_MODULES = Path("/usr/lib/uml/modules")
#: They would only slow down the boot.
_UNNEEDED = """
    ldconfig getty.target getty-static modprobe@ e2scrub_reap
    systemd-binfmt systemd-modules-load
    systemd-random-seed systemd-journal-catalog-update systemd-sysusers systemd-update-done
    kmod-static-nodes systemd-tmpfiles-setup-dev systemd-tmpfiles-setup-dev-early
    sys-fs-fuse-connections.mount proc-sys-fs-binfmt_misc.automount dev-mqueue.mount
"""
_AGENT_UNIT = """\
[Service]
ExecStart=/usr/local/bin/agent
OOMPolicy=continue
[Install]
WantedBy=multi-user.target
"""
#: The machine has the address that the manual uses. No packet can leave it.
_SETUP_UNIT = """\
[Unit]
DefaultDependencies=no
Before=sysinit.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=mount /dev/ubdb /opt
ExecStart=ip address add 10.0.0.1/32 dev lo
ExecStart=mount -t hostfs none /share
[Install]
WantedBy=multi-user.target
"""
_ARM_INIT = """\
#!/bin/sh
busybox mount -t proc proc /proc
busybox mount -t sysfs sysfs /sys
busybox mount -t devtmpfs dev /dev
busybox mount -t ext4 /dev/vdb /opt
busybox mount -t 9p -o trans=virtio,msize=512000 s /share
ln -s /proc/self/fd /dev/fd
busybox ip link set lo up
exec /usr/local/bin/agent
"""


def run(*command, **options) -> str:
    done = subprocess.run(command, capture_output=True, text=True, **options)
    assert done.returncode == 0, f"{command} failed:\n{done.stdout[-3000:]}{done.stderr[-3000:]}"
    return done.stdout


def cached(name: str, inputs: object, build: Callable[[Path], None]) -> Path:
    """Returns a folder of the cache, which `build` fills if `inputs` have changed."""
    folder, digest = CACHE / name, hashlib.sha256(repr(inputs).encode()).hexdigest()
    stamp = folder / "inputs"
    if not stamp.exists() or stamp.read_text() != digest:
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
        build(folder)
        stamp.write_text(digest)
    return folder


def make_disk(files: Path, disk: Path, size: str) -> None:
    run("mke2fs", "-q", "-t", "ext4", "-d", files, disk, size)


def bootstrap(name: str, *options: str) -> Path:
    def build(folder):
        left_out = [f"--dpkgopt=path-exclude={pattern}" for pattern in _LEFT_OUT]
        # apt would download as another user, who may not be allowed into the checkout.
        as_root = '--aptopt=APT::Sandbox::User "root"'
        unsynced = "--dpkgopt=force-unsafe-io"
        run(
            "mmdebstrap",
            "--mode=root",
            as_root,
            unsynced,
            *left_out,
            *options,
            SUITE,
            folder / "root",
        )

    return cached(name, (SUITE, options), build) / "root"


def packages() -> Path:
    """Returns the root folder of the x86-64 system, in which you can also run programs."""
    return bootstrap("packages", "--variant=essential", f"--include={_PACKAGES}")


def _write(root: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
        (root / name).chmod(0o755 if text.startswith("#!") else 0o644)


def _write_boot_files(root: Path, folder: Path) -> None:
    """Writes `kernel`, and an `initrd` of busybox and the drivers for QEMU's disks."""
    (kernel,) = root.glob("boot/vmlinuz-*")
    shutil.copy(kernel, folder / "kernel")
    version, files = kernel.name.removeprefix("vmlinuz-"), folder / "initrd.d"
    for name in ("dev", "new"):
        (files / name).mkdir(parents=True)
    shutil.copy(root / "usr/bin/busybox", files)
    run("depmod", "-b", root / "usr", version)
    needed = run("modprobe", "-d", root / "usr", "-S", version, "-a", "--show-depends", *_MODULES)
    script = ["#!/busybox sh"]
    for line in dict.fromkeys(needed.splitlines()):
        if line.startswith("insmod"):
            module = Path(line.split()[1])
            (files / module.stem).write_bytes(lzma.decompress(module.read_bytes()))
            script.append(f"/busybox insmod /{module.stem}")
    script += [
        "/busybox mount -t devtmpfs dev /dev",
        "/busybox mount -t ext4 /dev/vda /new",
        "exec /busybox switch_root /new /sbin/init\n",
    ]
    _write(files, {"init": "\n".join(script)})
    busybox = packages() / "usr/bin/busybox"
    run("sh", "-c", 'find . | "$0" cpio -o -H newc > ../initrd', busybox, cwd=files)


def _system(name: str, root: Path, files: dict[str, str], finish: Callable[[Path], None]) -> Path:
    def build(folder):
        common = {
            "usr/local/bin/agent": _AGENT.read_text(),
            "etc/hostname": "node1\n",
            "etc/hosts": "127.0.0.1 localhost\n10.0.0.1 node1 node2\n",
            "etc/resolv.conf": "",
            "etc/machine-id": f"{uuid.uuid4().hex}\n",
        }
        _write(root, common | files)
        for mount_point in ("share", "opt"):
            (root / mount_point).mkdir(exist_ok=True)
        finish(folder)
        make_disk(root, folder / "disk", "8G")

    inputs = (root.with_name("inputs").read_text(), Path(__file__).read_text(), _AGENT.read_text())
    return cached(name, inputs, build)


def x86_system() -> Path:
    """Returns a folder with a `disk` for User-mode Linux. The system has systemd and Docker."""
    root = packages()

    def finish(_):
        for modules in _UML_MODULES.iterdir():
            shutil.copytree(
                modules,
                root / "usr/lib/modules" / modules.name,
                symlinks=True,
                dirs_exist_ok=True,
                ignore=shutil.ignore_patterns("build", "source"),
            )
            run("depmod", "-b", root / "usr", modules.name)
        systemctl = ("chroot", root, "systemctl", "--root=/")
        run(*systemctl, "enable", "agent", "guest-setup")
        run(*systemctl, "disable", "docker.socket", "docker", "containerd")
        run(*systemctl, "mask", *_UNNEEDED.split())
        for timer in root.glob("etc/systemd/system/timers.target.wants/*"):
            timer.unlink()

    files = {
        "etc/systemd/system/agent.service": _AGENT_UNIT,
        "etc/systemd/system/guest-setup.service": _SETUP_UNIT,
    }
    return _system("x86", root, files, finish)


def arm_system() -> Path:
    """Returns a folder with `disk`, `kernel` and `initrd` for ARM64. The packages are only
    unpacked, because this machine can't run their scripts,
    and a small script replaces systemd."""
    merge_usr = (
        '--setup-hook=for d in bin sbin lib; do mkdir -p "$1/usr/$d"; ln -s usr/$d "$1"; done'
    )
    options = ("--variant=extract", "--architectures=arm64", f"--include={_ARM_PACKAGES}")
    root = bootstrap("arm-packages", *options, merge_usr)
    (root / "usr/sbin/init").unlink(missing_ok=True)
    files = {"usr/sbin/init": _ARM_INIT, "etc/passwd": "root:x:0:0::/root:/bin/sh\n"}

    def finish(folder):
        _write_boot_files(root, folder)
        # The standard library's byte code is the same on every processor.
        script = 'mount --bind "$1" "$0/mnt"; chroot "$0" python3 -m compileall -q /mnt'
        run("unshare", "--mount", "sh", "-ec", script, packages(), root / f"usr/lib/python{PYTHON}")

    return _system("arm", root, files, finish)
