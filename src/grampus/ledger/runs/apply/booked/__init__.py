"""The rules for attempts of booked tasks."""
