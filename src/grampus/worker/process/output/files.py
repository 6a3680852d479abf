"""The files of a slot: stdout, stderr and output, which its attempt writes, its spec and its name.

The files `slot<K>.out`, `.err`, `.output`, `.spec` and `.stem` are reused by one attempt after
another. At the end of an attempt the first three are renamed to `<stem>.*` if something was written
to them; a small output is returned as bytes instead. stdout and stderr arrive through
`pipes`. If the machine stops before, the next warden finds the name of the attempt in `.stem`
(`interrupted_output`).

stdout and stderr have a cap. While a stream grows, a hole is punched between its first half cap and
its newest half cap, so that it occupies no more disk space than the cap. Its size continues
growing, so that the offsets of a reader stay valid (`reading` skips the hole). At the end
the file is rewritten as head, one line with the number of omitted bytes, and tail;
`position_after_cut` translates the offsets. On a file system without holes, all that is beyond the
head is truncated again and again: then offsets of readers jump back, and only the newest part of
the tail is left.

Attempts with secrets use a second set of files, `slot<K>.private.*`. A reader of the first set may
get the output of the next attempt, and could not mask it without its secrets. A reader of the
second set checks in `.stem` whose output it has read.
"""

from __future__ import annotations

import ctypes
import errno
import os
import stat
import time
from collections.abc import Callable, Iterator
from contextlib import suppress

from msgspec import Struct

from grampus.system.team_files import is_team_path
from grampus.worker.process.stderr_log import write_line
from grampus.worker.process.warden_messages import CleanOutput

#: Default cap of a stream, in bytes.
DEFAULT_CAP = 64 << 20
#: An output of at most this many bytes is sent in `Ended` and makes no file. The warden keeps at
#: most some thousands of them.
SMALL_OUTPUT = 4096
#: Maximum length of a stream that is searched for secrets here.
_MAX_SEARCHED_BYTES = 16 * 1024
_BLOCK = 4096
#: The times that the kernel gives to files can be this far behind the clock.
_CLOCK_TICK_NS = 10_000_000
#: Suffix of the file that contains the stem of the slot's newest attempt.
STEM = ".stem"
#: FALLOC_FL_KEEP_SIZE | FALLOC_FL_PUNCH_HOLE
_PUNCH_HOLE_FLAGS = 0x01 | 0x02
_libc = ctypes.CDLL(None, use_errno=True)


class CollectedOutput(Struct, frozen=True):
    """The output of an ended attempt, after its files were renamed."""

    #: Number of bytes written, including those that the cap removed.
    stdout: int
    stderr: int
    #: Whether it wrote an output. The bytes are in `small`, or else in the file `<stem>.output`.
    output: bool
    small: bytes | None
    #: Errors while the files were collected; empty if there were none.
    error: str
    #: Whether the streams have got the stem for clean output.
    is_clean: bool = False


def head_size(cap: int) -> int:
    """Returns how many bytes of the beginning of a stream the cap keeps."""
    return cap // 2


def private_base(attempts: str, slot: int) -> str:
    """Returns the path, without suffix, of a slot's files for attempts with secrets."""
    return f"{attempts}/slot{slot}.private"


def ended_base(slots: str, slot: int) -> str:
    """Returns where a team's shim leaves finished files for the warden (`team_output`)."""
    return f"{slots}/slot{slot}.ended"


def punch_hole(fd: int, start: int, stop: int) -> None:
    """Frees the disk space of bytes `start` to `stop`. Raises OSError (EOPNOTSUPP) on a file system
    without holes."""
    length = ctypes.c_int64(stop - start)
    if _libc.fallocate(fd, _PUNCH_HOLE_FLAGS, ctypes.c_int64(start), length) != 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))


class SlotFile:
    """A file that stays open from attempt to attempt, unless an attempt has replaced or removed
    it."""

    def __init__(self, path: str) -> None:
        self.path = path
        self.fd = -1
        #: Inode and device of the open file.
        self._identity = (0, 0)

    def current_size(self) -> int | None:
        """Returns the size with one system call. Returns None if no file is open, or if another
        file or none has its path. Restores permissions that an attempt has changed."""
        if self.fd < 0:
            return None
        try:
            found = os.lstat(self.path)
        except FileNotFoundError:
            return None
        if (found.st_ino, found.st_dev) != self._identity:
            return None
        if found.st_mode & 0o600 != 0o600:
            os.fchmod(self.fd, 0o600)
        return found.st_size

    def open(self) -> int:
        """Opens the file, makes it if necessary, and returns its size. If an attempt has put
        something else in its place, such as a folder, that is removed."""
        self.close()
        flags = os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC
        try:
            self.fd = os.open(self.path, flags, 0o600)
        except FileNotFoundError:
            # The folder of all output was removed, to get room on the disk.
            os.makedirs(os.path.dirname(self.path), 0o700, exist_ok=True)
        except OSError as error:
            if error.errno not in (errno.EISDIR, errno.ELOOP):
                raise
        if self.fd < 0 or not stat.S_ISREG(os.fstat(self.fd).st_mode):
            self.close()
            remove_path(self.path)
            self.fd = os.open(self.path, flags | os.O_EXCL, 0o600)
        found = os.fstat(self.fd)
        self._identity = found.st_ino, found.st_dev
        return found.st_size

    def truncate(self) -> None:
        """Makes the file empty through a second descriptor that is closed at once: when a file is
        closed that was truncated and written to afterwards, ext4 waits for the disk."""
        fd = os.open(self.path, os.O_WRONLY | os.O_NOFOLLOW | os.O_CLOEXEC)
        try:
            found = os.fstat(fd)
            if (found.st_ino, found.st_dev) != self._identity:
                raise OSError(errno.ESTALE, os.strerror(errno.ESTALE), self.path)
            os.ftruncate(fd, 0)
        finally:
            os.close(fd)

    def close(self) -> None:
        if self.fd >= 0:
            os.close(self.fd)
        self.fd = -1


class OutputStream:
    """The file for stdout or stderr of a slot."""

    def __init__(
        self, path: str, cap: int, punch: Callable[[int, int, int], None] = punch_hole
    ) -> None:
        self.path = path
        self._cap = cap
        self._head = head_size(cap)
        self._punch: Callable[[int, int, int], None] | None = punch
        self._file = SlotFile(path)
        self._size = 0
        #: End of the hole, in bytes; 0 without a hole.
        self._hole_end = 0
        #: Number of bytes that were truncated because holes cannot be punched.
        self._truncated = 0
        #: Number of the attempt's bytes that could not be written, and the reason.
        self.lost, self.lost_reason = 0, ""
        #: How many of them the file doesn't mention yet.
        self._unmarked = 0

    def open(self, fresh: bool) -> None:
        """Opens the file, and makes it if necessary. With `fresh` it is empty afterwards."""
        size = self._file.current_size()
        if size is None:
            self._size = self._hole_end = self._truncated = 0
            size = self._file.open()
        if fresh and size:
            os.ftruncate(self._file.fd, 0)

    def close(self) -> None:
        self._file.close()

    def append(self, pipe: int, count: int) -> None:
        """Moves `count` bytes, which the pipe must hold, to the end of the file. If the disk is
        full, they are counted as lost, and the attempt continues."""
        fd = self._file.fd
        os.lseek(fd, 0, os.SEEK_END)
        self._mark_loss()
        # With `splice`, the attempt finds each byte either in the pipe or in the file. Not all file
        # systems and builds of Python have it.
        with suppress(OSError, AttributeError):
            count -= os.splice(pipe, fd, count, flags=os.SPLICE_F_NONBLOCK)
        if not count:
            return
        data = b""
        try:
            os.set_blocking(pipe, False)  # The attempt may have read from /dev/stdout.
            data = os.read(pipe, count)
            while data:
                data = data[os.write(fd, data) :]
        except OSError as error:
            self.lost += len(data)
            self._unmarked += len(data)
            self.lost_reason = error.strerror or str(error)

    def _mark_loss(self) -> None:
        """Writes a line at the place where output is missing, if the disk has room again."""
        if not self._unmarked:
            return
        fd, line = self._file.fd, f"… {self._unmarked} bytes were lost: {self.lost_reason} …\n"
        with suppress(OSError):
            end = os.lseek(fd, 0, os.SEEK_END)
            data = b"\n" * (end > 0 and os.pread(fd, 1, end - 1) != b"\n") + line.encode()
            if os.write(fd, data) == len(data):
                self._unmarked = 0
            else:
                os.ftruncate(fd, os.lseek(fd, end, os.SEEK_SET))

    def _mark_last_loss(self) -> None:
        """Without room for the line, it takes the place of the last bytes that were written."""
        self._mark_loss()
        lost, self._unmarked = self._unmarked, 0
        if lost:
            data = f"\n… the rest was lost: {self.lost_reason} …\n".encode()
            with suppress(OSError):
                if (size := os.fstat(self._file.fd).st_size) >= _BLOCK:
                    os.pwrite(self._file.fd, data, size - len(data))

    def set_modified(self, ns: int) -> None:
        with suppress(OSError):
            os.utime(self._file.fd, ns=(ns, ns))

    def enforce_cap(self) -> bool:
        """Frees disk space if the file has outgrown its cap. Returns True if it grows so fast that
        the next call must come soon."""
        size = os.fstat(self._file.fd).st_size
        grown = size - self._size
        if grown < 0:
            self._hole_end = 0  # The attempt truncated it.
        self._size = size
        held = size - max(0, self._hole_end - self._head)
        if held > self._cap + max(self._cap // 4, _BLOCK):
            self._free_middle(size)
        return grown > self._cap // 2

    def is_free_of(self, forms: tuple[bytes, ...]) -> bool:
        """Returns True if the stream is short, nothing was cut out, and it contains no form."""
        size = self._file.current_size()
        if size is None or size > min(self._head, _MAX_SEARCHED_BYTES) or self._truncated:
            return False
        if not size:
            return True
        try:
            data = os.pread(self._file.fd, size + 1, 0)
        except OSError:
            return False
        return len(data) == size and not self._hole_end and not any(map(data.__contains__, forms))

    def move_to(self, target: str) -> int:
        """Moves the file to `target` if anything was written. Returns the number of bytes
        written."""
        self._mark_last_loss()
        if self._file.current_size() == 0 and not self._truncated:
            self._size = self._hole_end = 0
            return 0
        self.open(fresh=False)
        self.enforce_cap()
        size = os.fstat(self._file.fd).st_size
        written = size + self._truncated
        if not written:
            return 0
        try:
            if size > self._cap or self._truncated:
                try:
                    self._rewrite_shortened(size, written)
                except OSError as error:
                    # A file with a hole in the middle is better than none.
                    remove_path(self.path + ".cut")
                    write_line(f"{target}: cannot be shortened: {error}")
            move_file(self.path, target)
        finally:
            self._file.close()
            self._size = self._hole_end = self._truncated = 0
            remove_path(self.path)
        return written

    def _free_middle(self, size: int) -> None:
        """Frees the disk space between the head and the newest half cap."""
        start = -(-self._head // _BLOCK) * _BLOCK
        stop = (size - (self._cap - self._head)) // _BLOCK * _BLOCK
        if self._punch is not None and stop > max(start, self._hole_end):
            try:
                self._punch(self._file.fd, max(start, self._hole_end), stop)
            except OSError as error:
                self._punch = None
                line = f"cannot punch holes ({error.strerror}): output beyond the cap is cut off"
                write_line(f"{self.path}: {line}")
            else:
                self._hole_end = stop
        if self._punch is None and size > self._head:
            os.ftruncate(self._file.fd, self._head)
            self._truncated += size - self._head
            self._size = self._head

    def _rewrite_shortened(self, size: int, written: int) -> None:
        """Rewrites the file as head, a line with the number of omitted bytes, and tail."""
        head = min(self._head, size)
        tail = max(head, size - (self._cap - self._head))
        line = f"… {written - head - (size - tail)} bytes left out …\n".encode()
        if head and os.pread(self._file.fd, 1, head - 1) != b"\n":
            line = b"\n" + line
        with open(self.path + ".cut", "wb", opener=_private) as file:
            for part in (
                _parts(self._file.fd, 0, head),
                (line,),
                _parts(self._file.fd, tail, size),
            ):
                for data in part:
                    file.write(data)
        os.rename(self.path + ".cut", self.path)


class SlotFiles:
    """The files of one slot in the folder `attempts`, an absolute path."""

    def __init__(self, attempts: str, slot: int, cap: int, *, is_private: bool = False) -> None:
        """`is_private` selects the files for attempts with secrets."""
        self._attempts, self._slot, self._cap = attempts, slot, cap
        base = private_base(attempts, slot) if is_private else f"{attempts}/slot{slot}"
        self._streams = (OutputStream(base + ".out", cap), OutputStream(base + ".err", cap))
        self.stdout, self.stderr = (stream.path for stream in self._streams)
        self._output = SlotFile(base + ".output")
        self.output = self._output.path
        self._spec = SlotFile(base + ".spec")
        self.spec = self._spec.path
        self._stem = SlotFile(base + STEM)
        #: Exists from the moment at which a booked attempt is asked to end.
        self.stop = base + ".stop"
        self._ended = ended_base(attempts, slot) if is_team_path(attempts) else ""

    def for_secrets(self) -> SlotFiles:
        """Returns the files of this slot for attempts with secrets."""
        return SlotFiles(self._attempts, self._slot, self._cap, is_private=True)

    def prepare(self, spec: bytes | None = None, stem: str = "") -> None:
        """Makes the files that the attempt writes, or empties them, and writes `spec` to its file.
        `stem` is recorded after the streams are empty, and before the attempt can write to them."""
        if spec is not None:
            self._write_spec(spec)
        for stream in self._streams:
            stream.open(fresh=True)
        if not self.discard_output():
            self._output.open()
        if stem:
            if self._stem.current_size() is None:
                self._stem.open()
            # The rest of a longer name follows after the line feed.
            os.pwrite(self._stem.fd, f"{stem}\n".encode(), 0)

    def discard_output(self) -> bool:
        """Empties the output file and returns True. If it is not open or was replaced, removes what
        has its path and returns False."""
        size = self._output.current_size()
        if size:
            try:
                self._output.truncate()
            except OSError:
                size = None
        if size is None:
            self._output.close()  # A deleted file keeps its content while it is open.
            remove_path(self.output)
        return size is not None

    def _write_spec(self, spec: bytes) -> None:
        # Overwritten in place: making and removing files is what costs most on a file system.
        size = self._spec.current_size()
        if size is None:
            size = self._spec.open()
        at = 0
        while at < len(spec):
            at += os.pwrite(self._spec.fd, spec[at:], at)
        if size > len(spec):
            os.ftruncate(self._spec.fd, len(spec))

    def append(self, pipes: tuple[int, int], counts: tuple[int, int]) -> None:
        """Moves so many bytes from the pipes of stdout and stderr to their files."""
        for stream, pipe, count in zip(self._streams, pipes, counts, strict=True):
            if count:
                stream.append(pipe, count)
        if all(counts):
            # The times of the files tell which stream was written last, and that isn't known.
            now = time.time_ns() - _CLOCK_TICK_NS
            for stream in self._streams:
                stream.set_modified(now)

    def enforce_caps(self) -> bool:
        """Calls `OutputStream.enforce_cap` for both streams. Returns True if one of them grows
        fast."""
        fast = False
        for stream in self._streams:
            try:
                fast |= stream.enforce_cap()
            except OSError as error:
                write_line(f"{stream.path}: its cap cannot be enforced: {error}")
        return fast

    def collect(self, stem: str, clean: CleanOutput | None = None) -> CollectedOutput:
        """Renames the files that the attempt wrote to `<stem>.*`. Errors are part of the result."""
        out, err = self._streams
        if clean is not None and not (out.is_free_of(clean.forms) and err.is_free_of(clean.forms)):
            clean = None
        target = self._ended or f"{self._attempts}/{stem if clean is None else clean.stem}"
        errors: list[str] = []
        written = [0, 0]
        for i, (stream, suffix) in enumerate(zip(self._streams, (".out", ".err"), strict=True)):
            if stream.lost:
                errors.append(f"{stream.lost} bytes of std{suffix[1:]}: {stream.lost_reason}")
                stream.lost = 0
            try:
                written[i] = stream.move_to(target + suffix)
            except OSError as error:
                errors.append(f"{suffix[1:]}: {error}")
                with suppress(OSError):  # It may contain secrets, which nobody would mask.
                    remove_path(stream.path)
        output, small, base = False, None, self._ended or f"{self._attempts}/{stem}"
        try:
            output, small = self._collect_output(f"{base}.output")
        except FileNotFoundError:
            pass  # The attempt removed the file, so it has no output.
        except OSError as error:
            # It has an output: reading it fails, so that the attempt is no success without it.
            output = True
            errors.append(f"output: {error}")
        problem = "could not keep its output files: " + "; ".join(errors) if errors else ""
        return CollectedOutput(written[0], written[1], output, small, problem, clean is not None)

    def _collect_output(self, target: str) -> tuple[bool, bytes | None]:
        # Found by its path, because an attempt may have replaced the file atomically.
        found = os.lstat(self.output)
        if not stat.S_ISREG(found.st_mode) or not found.st_size:
            return False, None
        if found.st_size <= SMALL_OUTPUT:
            fd = os.open(self.output, os.O_RDONLY | os.O_NOFOLLOW | os.O_CLOEXEC)
            try:
                return True, os.pread(fd, SMALL_OUTPUT, 0)
            finally:
                os.close(fd)
        move_file(self.output, target)
        self._output.close()
        return True, None


def _private(path: str, flags: int) -> int:
    return os.open(path, flags | os.O_NOFOLLOW, 0o600)


def _parts(fd: int, start: int, stop: int) -> Iterator[bytes]:
    while start < stop:
        data = os.pread(fd, min(1 << 20, stop - start), start)
        if not data:
            return
        yield data
        start += len(data)


def move_file(path: str, target: str) -> None:
    """Renames a file. Makes the folder of the target if necessary."""
    try:
        os.rename(path, target)
    except FileNotFoundError:
        os.makedirs(os.path.dirname(target), 0o700, exist_ok=True)
        os.rename(path, target)


def remove_path(path: str) -> None:
    """Removes the file or folder that an attempt has left at `path`, if there is one."""
    try:
        os.unlink(path)
    except FileNotFoundError:
        return
    except (IsADirectoryError, PermissionError):
        # Imported late: this is rare, and each fork of a shim would have to map the module's
        # memory.
        import shutil

        _make_writable(path)
        shutil.rmtree(path)


def _make_writable(folder: str) -> None:
    """Allows the removal of what is in a folder and those below it. Caches of packages, for
    example, have read-only folders."""
    with suppress(OSError):  # Then the removal shows the error.
        if stat.S_ISDIR(os.lstat(folder).st_mode):
            os.chmod(folder, 0o700)
            with os.scandir(folder) as entries:
                for entry in entries:
                    _make_writable(entry.path)
