"""Captures a running installation of Airflow, and turns it into a project."""
