"""Routes for datasets."""
