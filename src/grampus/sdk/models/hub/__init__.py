"""Downloads models from the Hugging Face Hub, for `grampus model add NAME hf://OWNER/REPO`."""
