"""Which model versions have a holdout, and the runs that score them on it."""
