"""Runs the pipelines that take audio.

Rows never share a forward pass, because padding changes the answers of many such models.
"""

from __future__ import annotations

from typing import Any

import numpy as np

from grampus.tasks.models.loaders.huggingface.audio import PADDING_S, find_window, read_audio
from grampus.tasks.models.loaders.huggingface.params import TRUNCATE, truncates_by_default
from grampus.tasks.models.loaders.huggingface.pipelines import PipelineModel
from grampus.tasks.models.loaders.huggingface.token_limit import CUT_IT
from grampus.tasks.models.tensors import Array
from grampus.tasks.wrong_input import WrongInput

#: Longer speech is transcribed in pieces of this many seconds, unless the model has its own window.
_PIECE_S = 30
_MAX_SPEECH_S, _MAX_SOUND_S = 3600, 120


class SoundModel(PipelineModel):
    def _try(self) -> None:
        self._rate = self._pipeline.feature_extractor.sampling_rate
        self._window = find_window(self._pipeline.feature_extractor, _MAX_SOUND_S)
        self._pipeline(np.zeros(self._rate, np.float32))

    def _answer(self, cells: list[object], params: dict[str, Any]) -> list[Any]:
        may_cut = params.pop(TRUNCATE, truncates_by_default())
        return [self._pipeline(self._read(cell, may_cut), **params) for cell in cells]

    def _read(self, cell: object, may_cut: bool) -> Array:
        samples = read_audio(cell, self._rate, _MAX_SOUND_S)
        seconds = len(samples) / self._rate
        if seconds > self._window + PADDING_S and not may_cut:
            raise WrongInput(
                f"the audio is {seconds:.1f} seconds long, but the model takes at most"
                f" {self._window:g}: {CUT_IT}"
            )
        return samples


class SpeechModel(PipelineModel):
    def _try(self) -> None:
        extractor = self._pipeline.feature_extractor
        self._rate = extractor.sampling_rate
        self._is_whisper = self._pipeline.model.config.model_type == "whisper"
        self._piece = extractor.n_samples if self._is_whisper else _PIECE_S * self._rate
        short = {"generate_kwargs": {"max_new_tokens": 1}} if self._is_whisper else {}
        self._pipeline(np.zeros(self._rate, np.float32), **short)

    def _answer(self, cells: list[object], params: dict[str, Any]) -> list[Any]:
        may_cut = params.pop(TRUNCATE, truncates_by_default())
        return [self._transcribe(self._read(cell, may_cut), **params) for cell in cells]

    def _read(self, cell: object, may_cut: bool) -> Array:
        samples = read_audio(cell, self._rate, _MAX_SPEECH_S)
        seconds = len(samples) / self._rate
        # These models write a single short text, however long the recording is.
        if self._pipeline.type == "seq2seq" and seconds > _PIECE_S + PADDING_S and not may_cut:
            raise WrongInput(
                f"the audio is {seconds:.1f} seconds long, and this model may skip speech beyond"
                f' {_PIECE_S} seconds: split it, or send the param "truncate": true to accept that'
            )
        return samples

    def _transcribe(
        self, samples: Array, return_timestamps: bool = False, language: str | None = None
    ) -> dict[str, Any]:
        is_long = len(samples) > self._piece
        options: dict[str, Any] = {}
        if language is not None:
            options["generate_kwargs"] = {"language": self._check_language(language)}
        if self._is_whisper:
            # Whisper finds the start of the next piece by its timestamps.
            if return_timestamps or is_long:
                options["return_timestamps"] = True
        elif self._pipeline.type.startswith("ctc"):
            if return_timestamps:
                options["return_timestamps"] = "word"
            if is_long:
                options["chunk_length_s"] = _PIECE_S
        elif return_timestamps:
            raise WrongInput("this model can't return timestamps")
        answer = self._pipeline(samples, **options)
        return dict(answer) if return_timestamps else {"text": answer["text"]}

    def _check_language(self, language: str) -> str:
        config = getattr(self._pipeline.model, "generation_config", None)
        known = getattr(config, "lang_to_id", None) or ()
        if not known or not getattr(config, "is_multilingual", True):
            raise WrongInput("this model has no choice of language")
        if f"<|{language}|>" not in known:
            raise WrongInput(
                f"the model knows no language {language[:80]!r}: use a code such as en"
            )
        return language
