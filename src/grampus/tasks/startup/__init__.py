"""What the process of an attempt does before it calls your function."""
