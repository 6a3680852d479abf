"""Masks secrets and credentials in the messages of a kernel, before any page gets them."""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence

from grampus.tasks.masking.cell_outputs import CellMasks, MaskedStream
from grampus.tasks.masking.credentials import mask_credentials
from grampus.workbench.kernels.kernel_messages import DELIMITER, fields_of

Parts = list[bytes]
Sign = Callable[[Sequence[bytes]], bytes]
#: Messages with the code of a cell. Pages compare it with their own.
_UNCHANGED = ("status", "execute_input")


class MaskedMessages:
    def __init__(self, masks: CellMasks | None, sign: Sign) -> None:
        """`masks` is None if the cells have no secrets. `sign` returns the signature for the four
        fields of a message."""
        self._secrets = None if masks is None else _SecretsInMessages(masks, sign)
        self._sign = sign

    def mask(self, messages: list[Parts], *, is_published: bool) -> list[Parts]:
        """Returns the messages for pages."""
        if self._secrets is not None:
            messages = self._secrets.mask(messages, is_published=is_published)
        return list(map(self._without_credentials, messages))

    def _without_credentials(self, message: Parts) -> Parts:
        """A program prints a credential at once, so no part of a stream has to wait."""
        try:
            header, parent, metadata, content, *buffers = fields_of(message)
            masked = mask_credentials(content)
            if masked == content or json.loads(header)["msg_type"] in _UNCHANGED:
                return message
        except (ValueError, LookupError, TypeError):
            return message  # It violates the protocol, so no page shows it.
        fields = header, parent, metadata, masked
        return [DELIMITER, self._sign(fields), *fields, *buffers]


class _SecretsInMessages:
    def __init__(self, masks: CellMasks, sign: Sign) -> None:
        self._masks = masks
        self._sign = sign
        #: `stdout` and `stderr`, and the fields of the newest message of each.
        self._streams = {name: MaskedStream(masks) for name in ("stdout", "stderr")}
        self._newest: dict[str, Sequence[bytes]] = {}

    def mask(self, messages: list[Parts], *, is_published: bool) -> list[Parts]:
        """A message that violates the protocol is dropped."""
        masked: list[Parts] = []
        for message in messages:
            try:
                masked += self._published(message) if is_published else [self._whole(message)]
            except (ValueError, LookupError, TypeError, AttributeError, RecursionError):
                continue
        return masked

    def _published(self, message: Parts) -> list[Parts]:
        fields = fields_of(message)
        kind = json.loads(fields[0])["msg_type"]
        if kind != "stream":
            last = message if kind in _UNCHANGED else self._whole(message)
            return [*self._flush("stdout"), *self._flush("stderr"), last]
        content = json.loads(fields[3])
        name = "stderr" if content["name"] == "stderr" else "stdout"
        is_same_cell = self._newest.get(name, fields)[1] == fields[1]
        before = [] if is_same_cell else self._flush(name)
        self._newest[name] = fields
        text = self._streams[name].add(content["text"])
        if not text:
            return before
        return [*before, self._signed(*fields[:3], _json({**content, "text": text}))]

    def _flush(self, name: str) -> list[Parts]:
        """Returns a message with the text of a stream that waits, if there is any."""
        if not (text := self._streams[name].flush()):
            return []
        header, parent, metadata = self._newest[name][:3]
        own = json.loads(header)
        own["msg_id"] += "_rest"  # Pages drop a message whose id they have seen.
        return [self._signed(_json(own), parent, metadata, _json({"name": name, "text": text}))]

    def _whole(self, message: Parts) -> Parts:
        header, parent, metadata, content, *buffers = fields_of(message)
        if self._masks.may_be_in(content):
            content = _json(self._masks.value(json.loads(content)))
        elif not buffers:
            return message
        masked = map(self._masks.of_data.mask, buffers)
        return [*self._signed(header, parent, metadata, content), *masked]

    def _signed(self, *fields: bytes) -> Parts:
        return [DELIMITER, self._sign(fields), *fields]


def _json(value: object) -> bytes:
    return json.dumps(value).encode()
