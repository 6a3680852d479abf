"""The health conditions that the leader has recorded, and the facts from which it decides them."""
