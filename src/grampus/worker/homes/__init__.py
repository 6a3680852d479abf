"""The lasting homes of Airflow projects on this worker."""
