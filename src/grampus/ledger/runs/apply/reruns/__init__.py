"""Creates runs that reuse the results of an earlier run, since apply version 10."""
