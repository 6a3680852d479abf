"""Experiments: the journal of MLflow's database, its artifacts, and the curves of tasks."""
