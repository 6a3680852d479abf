"""Commands of `grampus cluster`."""
