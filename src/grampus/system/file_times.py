"""The modification time by which workers and tasks recognize the unchanged files of a bundle."""

#: In ns since the epoch. The value is arbitrary.
UNMODIFIED_MTIME_NS = 1_000_000_000 * 10**9
