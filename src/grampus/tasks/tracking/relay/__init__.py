"""Passes the requests of MLflow's client from an attempt to the cluster's MLflow address."""
