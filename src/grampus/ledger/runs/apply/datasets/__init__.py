"""What runs and attempts do to datasets."""
