"""Decodes audio with FFmpeg's libraries, to the samples that a pipeline gets from `ffmpeg`."""

from __future__ import annotations

import io
from bisect import bisect_left
from collections.abc import Iterator
from itertools import chain, groupby, islice
from typing import Any

import av
import numpy as np

from grampus.tasks.models.file_inputs import as_bytes
from grampus.tasks.models.tensors import Array
from grampus.tasks.wrong_input import WrongInput

#: FFmpeg reads many more formats, among them playlists, which open other files and URLs.
_OPTIONS = {
    "format_whitelist": (
        "aac,aiff,amr,asf,au,avr,caf,flac,ircam,matroska,mov,mp3,nistsphere,ogg,pvf,voc,w64,wav"
    ),
    "protocol_whitelist": "none",
}
#: Limit of the decoded samples of all channels: an hour in stereo at 96 kHz.
MAX_SAMPLES = 3600 * 2 * 96_000
MAX_RATE = 768_000
#: How often joined recordings may change their rate or channels. Each change builds a resampler.
MAX_CHANGES = 1000
_MAX_BOXES = 100_000
MIN_SECONDS = 0.1
#: Encoders add some silence, which doesn't count as length.
PADDING_S = 0.1


def read_audio(cell: object, rate: int, max_seconds: int) -> Array:
    """Returns the samples of one channel, with `rate` of them per second. Raises WrongInput."""
    data = as_bytes("audio", cell)
    if kind := _find_joined(data):
        raise WrongInput(f"the audio is several {kind} files in one: send each as its own row")
    content = io.BytesIO(data)
    try:
        with av.open(content, "r", container_options=_OPTIONS, metadata_errors="ignore") as file:
            blocks = [*_resample(_limit(_decode(file), max_seconds), rate)]
    except WrongInput:
        raise
    except (av.FFmpegError, ValueError, OverflowError) as error:
        cause = getattr(error, "strerror", error)
        raise WrongInput(
            f"the audio is damaged, or isn't WAV, FLAC, MP3, Ogg, M4A or WebM: {cause}"
        ) from None
    if sum(map(len, blocks)) < MIN_SECONDS * rate:
        raise WrongInput(f"the audio is shorter than {MIN_SECONDS} seconds")
    samples: Array = np.concatenate(blocks)
    if not np.isfinite(samples).all():
        raise WrongInput("the audio is damaged: some of its samples aren't numbers")
    return samples


def _find_joined(data: bytes) -> str:
    """Returns the format of joined files, of which FFmpeg would read only the first, or ""."""
    mark, size = data[:4], data[4:8]
    if mark == b"RIFF" and data.startswith(mark, 8 + int.from_bytes(size, "little")):
        return "WAV"
    if mark == b"FORM" and data.startswith(mark, 8 + int.from_bytes(size, "big")):
        return "AIFF"
    if data.startswith(b"ftyp", 4) and [*islice(_boxes(data), _MAX_BOXES)].count(b"moov") > 1:
        return "M4A"
    return ""


def _boxes(data: bytes) -> Iterator[bytes]:
    """Yields the types of the outermost boxes of an MP4 file."""
    at = 0
    while at < len(data):
        yield data[at + 4 : at + 8]
        size = int.from_bytes(data[at : at + 4], "big")
        if size == 1:
            size = int.from_bytes(data[at + 8 : at + 16], "big")
        at += size or len(data)


def _decode(file: Any) -> Iterator[Any]:
    tracks = file.streams.audio
    if len(tracks) != 1:
        raise WrongInput(f"the file has {len(tracks)} audio tracks: send a file with one")
    for packet in file.demux(tracks[0]):
        try:
            yield from packet.decode()
        except av.InvalidDataError:
            # Where MP3 files were joined, their tags stand between the frames.
            if file.format.name != "mp3":
                raise


def _limit(frames: Iterator[Any], max_seconds: int) -> Iterator[Any]:
    """A header can claim any length, so the samples themselves are counted."""
    seconds, samples = 0.0, 0
    for frame in frames:
        if not 0 < frame.sample_rate <= MAX_RATE:
            raise WrongInput(f"the audio's sample rate has to be at most {MAX_RATE:,} Hz")
        seconds += frame.samples / frame.sample_rate
        samples += frame.samples * frame.layout.nb_channels
        if seconds > max_seconds + PADDING_S or samples > MAX_SAMPLES:
            most = min(max_seconds, int(seconds))
            raise WrongInput(f"the audio is longer than {most} seconds: split it")
        yield frame


def _resample(frames: Iterator[Any], rate: int) -> Iterator[Array]:
    parts = groupby(frames, lambda each: (each.sample_rate, each.layout.name, each.format.name))
    for changes, (_, part) in enumerate(parts):
        if changes > MAX_CHANGES:
            raise WrongInput("the audio changes its format too often: convert it to WAV or FLAC")
        resampler = av.AudioResampler("flt", "mono", rate)
        for frame in chain(part, [None]):  # None returns the samples that it has held back.
            for block in resampler.resample(frame):
                yield block.to_ndarray()[0].copy()


def find_window(extractor: Any, max_seconds: int) -> float:
    """Returns after how many seconds a feature extractor ignores the rest, or else `max_seconds`.
    Each of them records that differently, so it is measured."""
    rate = extractor.sampling_rate
    noise = np.random.default_rng(0).uniform(-1, 1, max_seconds * rate).astype(np.float32)

    def extract(tenths: int) -> Any:
        found = extractor(noise[: tenths * rate // 10], sampling_rate=rate, return_tensors="np")
        return found[extractor.model_input_names[0]]

    most = 10 * max_seconds
    whole = extract(most)
    if not np.array_equal(extract(most - 10), whole):
        return max_seconds
    return bisect_left(range(most), True, 1, key=lambda n: np.array_equal(extract(n), whole)) / 10
