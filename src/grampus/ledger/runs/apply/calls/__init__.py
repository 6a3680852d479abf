"""How dynamic runs begin, proceed, end and are retried."""
