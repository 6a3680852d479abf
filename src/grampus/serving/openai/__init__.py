"""OpenAI's API for Hugging Face models: embeddings, and chat through a child process."""
