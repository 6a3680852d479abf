"""Shows what a rerun would do."""
