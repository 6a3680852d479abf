"""The optional bucket of a cluster, and which object holds which blob."""
