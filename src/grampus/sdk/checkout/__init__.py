"""The files on the user's machine: what git knows about them, and which may be sent."""
