"""Decodes the cells of an input: texts, images and audio. Every function raises WrongInput.

A pipeline opens a string as a path or URL, so it only ever gets what is decoded here.
"""

from __future__ import annotations

import io
from typing import Any

import numpy as np

from grampus.tasks.models.file_inputs import as_bytes
from grampus.tasks.models.tensors import Array
from grampus.tasks.wrong_input import WrongInput

#: Pillow reads many more formats, some of them by starting other programs.
IMAGE_FORMATS = ("JPEG", "PNG", "WEBP", "GIF", "BMP", "TIFF")
MAX_PIXELS = 80_000_000
#: Models enlarge the shorter side of an image, so a thin one would fill the memory.
MAX_ASPECT = 100
#: Limit of the decoded samples of all channels: an hour in stereo at 48 kHz.
MAX_SAMPLES = 3600 * 2 * 48_000
MIN_SECONDS = 0.1


def read_text(cell: object) -> str:
    if cell is None:
        raise WrongInput("the text is missing")
    try:
        if isinstance(cell, bytes):
            return cell.decode()
        if isinstance(cell, str):
            cell.encode()  # Tokenizers fail on half of a surrogate pair.
            return str(cell)
    except UnicodeError:
        raise WrongInput("the text isn't valid UTF-8") from None
    raise WrongInput(f"the text has to be a string, not {type(cell).__name__}")


def _open_file(cell: object, name: str) -> io.BytesIO:
    return io.BytesIO(as_bytes(name, cell))


def read_image(cell: object) -> Any:
    """Returns an image of Pillow with all of its pixels."""
    from PIL import Image, ImageOps, UnidentifiedImageError

    content = _open_file(cell, "image")
    try:
        image = Image.open(content, formats=IMAGE_FORMATS)
        _check_size(*image.size)
        return ImageOps.exif_transpose(image).convert("RGB")
    except WrongInput:
        raise
    except UnidentifiedImageError:
        formats = ", ".join(IMAGE_FORMATS)
        raise WrongInput(f"the image is damaged, or in none of the formats {formats}") from None
    except Image.DecompressionBombError:
        raise WrongInput(f"the image has more than {MAX_PIXELS:,} pixels: shrink it") from None
    except MemoryError:
        raise
    except Exception as error:  # Each decoder has its own classes of errors.
        raise WrongInput(f"the image is damaged: {error}") from None


def _check_size(width: int, height: int) -> None:
    if width * height > MAX_PIXELS:
        raise WrongInput(f"the image has more than {MAX_PIXELS:,} pixels: shrink it")
    if max(width, height) > MAX_ASPECT * min(width, height):
        raise WrongInput(
            f"the image has {width} x {height} pixels, but one side may be at most {MAX_ASPECT}"
            " times as long as the other"
        )


def read_audio(cell: object, rate: int, max_seconds: int) -> Array:
    """Returns the samples of one channel, with `rate` of them per second."""
    import soundfile

    content = _open_file(cell, "audio")
    try:
        with soundfile.SoundFile(content) as file:
            given_rate = file.samplerate
            most = min(max_seconds * given_rate, MAX_SAMPLES // file.channels)
            # A header can claim any length, so the samples themselves are counted.
            blocks, frames = [], 0
            while len(block := file.read(1 << 16, "float32", always_2d=True)):
                blocks.append(block.mean(axis=1))
                frames += len(block)
                if frames > most:
                    limit = most // given_rate
                    raise WrongInput(f"the audio is longer than {limit} seconds: split it")
    except soundfile.SoundFileError as error:
        cause = getattr(error, "error_string", error)
        raise WrongInput(f"the audio is damaged, or isn't WAV, FLAC, MP3 or Ogg: {cause}") from None
    if frames < MIN_SECONDS * given_rate:
        raise WrongInput(f"the audio is shorter than {MIN_SECONDS} seconds")
    samples: Array = np.concatenate(blocks)
    if not np.isfinite(samples).all():
        raise WrongInput("the audio is damaged: some of its samples aren't numbers")
    if given_rate != rate:
        import soxr

        samples = soxr.resample(samples, given_rate, rate)
    return samples
