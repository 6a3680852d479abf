"""The windows that are stored with runs: the tick before theirs, and the time zone."""
