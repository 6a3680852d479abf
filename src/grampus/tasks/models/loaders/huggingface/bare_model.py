"""Opens a model for which transformers 5 has no pipeline."""

from __future__ import annotations

from typing import Any

from grampus.domain.huggingface import ModelTask


class BareModel:
    """Has the attributes of a pipeline, but can't be called."""

    def __init__(self, task: ModelTask, folder: str, *, trust_remote_code: bool) -> None:
        import torch
        import transformers

        options = {"trust_remote_code": trust_remote_code}
        if task.takes == "image":
            kind = transformers.AutoProcessor if task.pair else transformers.AutoImageProcessor
            self.processor = kind.from_pretrained(folder, **options)
        if task.auto_class != "AutoModel":  # That one returns only vectors.
            self.tokenizer = transformers.AutoTokenizer.from_pretrained(folder, **options)
        model = getattr(transformers, task.auto_class).from_pretrained(folder, **options)
        self.model: Any = model.eval().requires_grad_(False)
        if torch.cuda.is_available() and model.device.type == "cpu":
            model.cuda()
        self.device = model.device
