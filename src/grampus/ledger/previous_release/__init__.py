"""Code that only applies the apply version of the previous release. It goes with that version."""
