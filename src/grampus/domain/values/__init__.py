"""The formats of pickled results, as far as servers read and write them without unpickling."""
