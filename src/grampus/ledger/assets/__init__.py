"""The events of Airflow's assets, and the runs that they start."""
