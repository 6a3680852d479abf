"""Texts about the troubles of a worker that other processes have to recognize."""

#: The worker was told to stop. Unlike other reasons, this is no fault.
STOPPING = "it is being stopped"
#: The error of an attempt that was running when its warden died, or was killed because it hung.
WARDEN_DIED = "the warden died"
