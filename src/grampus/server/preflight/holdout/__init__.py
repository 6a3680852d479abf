"""Scores versions on a holdout. Each predicts with its own code, in a replica or in a task."""
