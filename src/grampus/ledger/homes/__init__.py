"""Which disk has the home of each Airflow project."""
