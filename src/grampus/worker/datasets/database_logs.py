"""Recognizes the logs that SQLite and DuckDB keep beside a database."""

LOG_ENDINGS = ("-wal", "-journal", ".wal")


def database_of(path: str) -> str:
    """Returns the database that a log belongs to. Any other path is returned as it is."""
    return next((path.removesuffix(end) for end in LOG_ENDINGS if path.endswith(end)), path)
