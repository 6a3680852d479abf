"""The attempts of a dynamic run, and how arguments and exceptions travel between them."""
