"""What runs and attempts do to datasets. Only definitions of apply version 11 have any."""
