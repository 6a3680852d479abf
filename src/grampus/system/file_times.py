"""The modification time of an unchanged working directory, and of files that have no date."""

#: In ns since the epoch. The value is arbitrary.
UNMODIFIED_MTIME_NS = 1_000_000_000 * 10**9
