"""Opens Hugging Face models with transformers or sentence-transformers."""
