"""Opens a model for which transformers 5 has no pipeline."""

from __future__ import annotations

from typing import Any


class BareModel:
    """Has the attributes of a pipeline, but can't be called."""

    def __init__(self, auto_class: str, folder: str, *, trust_remote_code: bool) -> None:
        import torch
        import transformers

        options = {"trust_remote_code": trust_remote_code}
        self.processor = transformers.AutoProcessor.from_pretrained(folder, **options)
        self.tokenizer = getattr(self.processor, "tokenizer", self.processor)
        model = getattr(transformers, auto_class).from_pretrained(folder, **options)
        self.model: Any = model.eval().requires_grad_(False)
        if torch.cuda.is_available() and model.device.type == "cpu":
            model.cuda()
        self.device = model.device
