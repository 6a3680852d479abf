"""What apply version 15 decides differently about runs and definitions."""
