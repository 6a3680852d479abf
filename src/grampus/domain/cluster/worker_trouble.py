"""Reasons why a worker starts no attempts that other processes have to recognize."""

#: The worker was told to stop. Unlike other reasons, this is no fault.
STOPPING = "it is being stopped"
