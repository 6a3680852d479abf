"""Decodes the cells of an input: texts and images. Every function raises WrongInput.

A pipeline opens a string as a path or URL, so it only ever gets what is decoded here.
"""

from __future__ import annotations

import io
from typing import Any, NamedTuple

from grampus.tasks.models.file_inputs import as_bytes
from grampus.tasks.wrong_input import WrongInput

#: Pillow reads many more formats, some of them by starting other programs.
IMAGE_FORMATS = ("JPEG", "PNG", "WEBP", "GIF", "BMP", "TIFF")
MAX_PIXELS = 80_000_000
#: Models enlarge the shorter side of an image, so a thin one would fill the memory.
MAX_ASPECT = 100


class Pair(NamedTuple):
    """The cells of a row with two inputs. The second is None if this row has only one."""

    text: object
    text_pair: object


def read_pair(cell: object) -> tuple[str, str | None]:
    """Returns a row's text, and its second text if it has one."""
    first, second = cell if isinstance(cell, Pair) else (cell, None)
    return read_text(first), None if second is None else read_text(second)


def read_both(cell: object) -> tuple[str, str]:
    first, second = read_pair(cell)
    return first, read_text(second)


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


def read_image(cell: object) -> Any:
    """Returns an image of Pillow with all of its pixels."""
    from PIL import Image, ImageOps, UnidentifiedImageError

    content = io.BytesIO(as_bytes("image", cell))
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
