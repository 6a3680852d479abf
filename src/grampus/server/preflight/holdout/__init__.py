"""Scores versions on a holdout. Their replicas predict, so each runs its own code."""
