"""The server's side of the MLflow address. See `grampus/experiments/DESIGN.md`."""
