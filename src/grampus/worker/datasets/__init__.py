"""The worker's copies of datasets, and the blocking work on them. See DESIGN.md."""
