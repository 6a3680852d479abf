"""The results that tasks with `cache` can reuse."""
