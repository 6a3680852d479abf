"""What an attempt takes before its launch. `NEEDS` in `preparation.py` has their order."""
