"""Makes sure that no option of a request is ignored, in its query or in its body."""
