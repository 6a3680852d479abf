"""Gives a task its own Dask, Ray or Spark cluster. See DESIGN.md."""
