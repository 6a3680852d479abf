"""Implements the contents manager of notebook servers, so that JupyterLab's files are notes.

Rule: a save never replaces a version that its page has not loaded. Each read of a notebook puts a
tag into its metadata, and JupyterLab sends the tag back with every save. The ledger refuses a save
if another user has saved meanwhile; the page then merges that save, and tries again. Other
files have no metadata, so the page sends the revision that it has seen (`note_changes.js`).

Jupyter's checkpoints are the versions of the note. So any earlier version can be restored from the
page.
"""

from __future__ import annotations

import asyncio
import hmac
import json
import re
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime
from typing import Any

import nbformat
from jupyter_server import CallContext
from jupyter_server.services.contents.checkpoints import AsyncCheckpoints
from jupyter_server.services.contents.manager import AsyncContentsManager
from tornado.web import HTTPError
from traitlets import Instance, default

from grampus.domain.access.caller import NODE_USER
from grampus.domain.note_path import NOTEBOOK_LIMIT, folder_of
from grampus.errors import ConditionFailed, NotFound
from grampus.ids import content_hash
from grampus.sdk.answers import Note, SavedNote
from grampus.sdk.operations.notes import Notes
from grampus.workbench.contents.copies import copy_note
from grampus.workbench.contents.downloads import NoteDownload
from grampus.workbench.contents.models import (
    base_model,
    file_bytes,
    file_content,
    note_model,
    whole_number,
)
from grampus.workbench.merging.cell_ids import add_cell_ids
from grampus.workbench.note_client import NoteClient
from grampus.workbench.visitor import visitor

#: Field in the metadata of a notebook that contains its tag while a page has loaded it.
TAG = "grampus"
#: What Jupyter adds to the name of a copy.
_COPY = re.compile(r"-Copy\d*\.")
_EPOCH = datetime.fromtimestamp(0, UTC)


class Versions(AsyncCheckpoints):
    """The checkpoints of Jupyter, which are the versions of a note."""

    async def create_checkpoint(self, contents_mgr: NoteContents, path: str) -> dict[str, Any]:
        """Returns the newest version, without creating one. JupyterLab calls this after each
        save."""
        info = await contents_mgr.notes.read(lambda notes: notes.info(path))
        return {"id": str(info.version), "last_modified": info.saved}

    async def list_checkpoints(self, path: str) -> list[dict[str, Any]]:
        if not await self.parent.file_exists(path):
            return []
        versions = await self.parent.notes.read(lambda notes: notes.history(path))
        return [{"id": str(v.version), "last_modified": v.saved} for v in reversed(versions)]

    async def restore_checkpoint(
        self, contents_mgr: NoteContents, checkpoint_id: str, path: str
    ) -> None:
        if not (checkpoint_id.isascii() and checkpoint_id.isdecimal()):
            raise HTTPError(404, f"{path} has no version {checkpoint_id}")
        version = int(checkpoint_id)
        await contents_mgr.notes.write(lambda notes: notes.restore(path, version), author())

    async def delete_checkpoint(self, checkpoint_id: str, path: str) -> None:
        raise HTTPError(400, "versions cannot be deleted")

    async def rename_all_checkpoints(self, old_path: str, new_path: str) -> None:
        """Does nothing, because the versions stay with their note when its path changes."""

    async def delete_all_checkpoints(self, path: str) -> None:
        """Does nothing, so that a deleted note can be restored."""


class NoteContents(AsyncContentsManager):
    """The notes of the cluster as Jupyter's contents API. Paths have no slash at the beginning."""

    notes = Instance(NoteClient, args=())

    @default("checkpoints_class")
    def _checkpoints_class(self) -> type[AsyncCheckpoints]:
        return Versions

    @default("files_handler_class")
    def _files_handler_class(self) -> type[NoteDownload]:
        return NoteDownload

    async def dir_exists(self, path: str) -> bool:
        return await self._kind(path) == "folder"

    async def file_exists(self, path: str = "") -> bool:
        return await self._kind(path) in ("notebook", "file")

    async def _kind(self, path: str) -> str:
        """Returns the kind of a note, or "" if there is none."""
        if not path.strip("/"):
            return "folder"
        try:
            return (await self.notes.read(lambda notes: notes.info(path))).kind
        except HTTPError as error:
            if error.status_code != 404:
                raise
            return ""

    async def is_hidden(self, path: str) -> bool:
        return any(name.startswith(".") for name in path.split("/"))

    async def get(
        self,
        path: str,
        content: bool = True,
        type: str | None = None,
        format: str | None = None,
        require_hash: bool = False,
    ) -> dict[str, Any]:
        path = path.strip("/")
        if not path:
            return await self._folder(path, _EPOCH, content)
        info = await self.notes.read(lambda notes: notes.info(path))
        if info.kind == "folder":
            if type not in (None, "directory"):
                raise HTTPError(400, f"{path} is a folder")
            return await self._folder(path, info.saved, content)
        if type == "directory":
            raise HTTPError(400, f"{path} is not a folder")
        kind = type or info.kind
        model = note_model(info, kind)
        if not content:
            return model
        if info.size > NOTEBOOK_LIMIT:
            text = f"{path} has more than {NOTEBOOK_LIMIT >> 20} MiB, which is too much for a page"
            raise HTTPError(413, f"{text}: download it, or read it in a cell")
        note = await self.notes.read(lambda notes: notes.get(path))
        if note.version != info.version:  # Somebody has saved it between both requests.
            model |= {"version": note.version, "revision": int(note.tag.partition("-")[0])}
            model |= {"hash": content_hash(note.content), "size": len(note.content)}
        if kind != "notebook":
            return {**model, **file_content(note, format)}
        notebook = await asyncio.to_thread(self._read_notebook, note)
        if info.by_program and b'"signature"' in note.content:
            await self._keep_trust(path, notebook)
        return self.validate_notebook_model({**model, "content": notebook, "format": "json"})

    async def _keep_trust(self, path: str, notebook: Any) -> None:
        """An interpreter that saves output can't sign the notebook. The outputs that it hasn't
        touched stay as trusted as they were in the last version that a person saved."""
        versions = await self.notes.read(lambda notes: notes.history(path))
        number = next((each.version for each in versions if not each.by_program), None)
        if number is None:
            return
        with suppress(HTTPError):
            note = await self.notes.read(lambda notes: notes.get(path, number))
            cells = (await asyncio.to_thread(self._read_notebook, note)).cells
            trusted = {
                x.id: x.outputs for x in cells if "outputs" in x and x.metadata.get("trusted")
            }
            for cell in notebook.cells:
                if cell.id in trusted and cell.get("outputs") == trusted[cell.id]:
                    cell.metadata["trusted"] = True

    async def _folder(self, path: str, saved: datetime, content: bool) -> dict[str, Any]:
        model = base_model(path, "directory", saved)
        if not content:
            return model
        found = await self.notes.read(lambda notes: list(notes.list(path)))
        items = [
            note_model(info, "directory" if info.kind == "folder" else info.kind)
            for info in found
            if self.should_list(info.path.rpartition("/")[2])
            and (self.allow_hidden or not await self.is_hidden(info.path))
        ]
        return {**model, "content": items, "format": "json"}

    def _read_notebook(self, note: Note) -> Any:
        """Returns the notebook as JupyterLab needs it, with its tag. Raises HTTPError."""
        try:
            notebook = nbformat.reads(note.content.decode(), as_version=4)
            stored = json.loads(note.content)
        except Exception as error:  # nbformat raises errors of many types.
            raise HTTPError(
                400, f"{note.path} is not a notebook that can be read: {error}"
            ) from error
        signature = _signature(stored)
        trusted = bool(signature) and signature == self._sign(notebook)
        self.notary.mark_cells(notebook, trusted)
        # nbformat makes up random IDs, but pages and interpreters have to agree on them.
        stored_ids = (cell.get("id") for cell in stored.get("cells", ()))
        for cell in notebook.cells:
            cell["id"] = next(stored_ids, None)
        add_cell_ids(notebook)
        notebook.metadata[TAG] = note.tag
        return notebook

    def _sign(self, notebook: Any) -> str:
        """Returns the signature by which the visitor trusts the scripts in a notebook's outputs.
        It is valid for no other user, in whose page they would act as that user."""
        signature: str = self.notary.compute_signature(notebook)
        if (name := visitor().name) == NODE_USER:
            return signature
        return hmac.new(signature.encode(), name.encode(), "sha256").hexdigest()

    async def save(self, model: dict[str, Any], path: str = "") -> dict[str, Any]:
        path, kind = path.strip("/"), model.get("type")
        if not kind:
            raise HTTPError(400, "the model has no type")
        if kind == "directory":
            await self.notes.write(lambda notes: notes.make_folder(path), author())
            return await self.get(path, content=False)
        if "content" not in model:
            raise HTTPError(400, "the model has no content")
        self.run_pre_save_hooks(model=model, path=path)
        more: dict[str, Any] = {}
        if kind == "notebook":
            tag, data = await asyncio.to_thread(self._write_notebook, path, model["content"])
            if message := self.validate_notebook_model(dict(model)).get("message"):
                more["message"] = message
        else:
            revision = whole_number(model, "revision")
            tag, data = "" if revision is None else str(revision), file_bytes(path, model)
        if kind != "notebook" and (chunk := whole_number(model, "chunk")) is not None:
            upload = f"{author()} {model.get('upload', '')}"[:300]
            saved = await self._save_piece(path, upload, chunk, data)
            if saved is None:
                return base_model(path, kind, _EPOCH)
        else:
            saved = await self.notes.write(_saving(path, data, tag), author())
            # Another save may follow at once. The page must not take it for its own.
            more |= {"hash": await asyncio.to_thread(content_hash, data), "size": len(data)}
        more |= {"version": saved.version, "revision": saved.revision}
        return await self.get(path, content=False) | more

    async def _save_piece(
        self, path: str, upload: str, number: int, data: bytes
    ) -> SavedNote | None:
        """Stores a piece of an upload. The last one saves the note."""
        return await self.notes.write(
            lambda notes: notes.put_piece(path, data, upload=upload, number=number), author()
        )

    async def copy(self, from_path: str, to_path: str | None = None) -> dict[str, Any]:
        """Copies a note or a folder. In a folder `to_path`, the copy gets a name that is free."""
        source = await self.notes.read(lambda notes: notes.info(from_path))
        to = folder_of(source.path) if to_path is None else to_path.strip("/")
        found = await self._kind(to)
        if found == "folder":
            name = _COPY.sub(".", source.path.rpartition("/")[2])
            to = f"{to}/{await self.increment_filename(name, to, insert='-Copy')}".strip("/")
        elif not await self.dir_exists(folder_of(to)):
            raise HTTPError(404, f"there is no folder {folder_of(to)}")
        replace = found not in ("", "folder")
        await self.notes.write(lambda notes: copy_note(notes, source, to, replace), author())
        return await self.get(to, content=False)

    async def trust_notebook(self, path: str) -> None:
        model = await self.get(path, type="notebook")
        self.notary.mark_cells(model["content"], True)
        await self.save(model, path)

    def _write_notebook(self, path: str, content: Any) -> tuple[str, bytes]:
        """Returns the tag of a notebook, and the bytes to store. Raises HTTPError."""
        try:
            notebook = nbformat.from_dict(content)
            tag = notebook.metadata.pop(TAG, "")
            # The signature is stored in the note, so that all notebook servers trust the notebook.
            trusted = self.notary.check_cells(notebook)
            text = nbformat.writes(notebook, version=nbformat.NO_CONVERT)
            if trusted:
                stored = json.loads(text)
                plain = nbformat.reads(text, as_version=4)
                stored["metadata"]["signature"] = self._sign(plain)
                text = json.dumps(stored, ensure_ascii=False, indent=1, sort_keys=True) + "\n"
        except HTTPError:
            raise
        except Exception as error:  # nbformat raises errors of many types.
            raise HTTPError(
                400, f"{path} cannot be saved, it is not a notebook: {error}"
            ) from error
        return tag if isinstance(tag, str) else "", text.encode()

    async def delete_file(self, path: str) -> None:
        await self.notes.write(lambda notes: notes.delete(path, all=True), author())

    async def rename_file(self, old_path: str, new_path: str) -> None:
        await self.notes.write(lambda notes: notes.move(old_path, new_path), author())

    def emit(self, data: dict[str, Any]) -> None:
        """Sends the path of a change to all pages, unless they belong to different users."""
        if not visitor().role:
            super().emit(data)

    def info_string(self) -> str:
        return "Files are stored in the cluster"


def author() -> str:
    """Returns the name of the user whose request is handled. It is in a header of the gateway."""
    handler = CallContext.get(CallContext.JUPYTER_HANDLER)
    if handler is None:
        return "notebook server"
    name = handler.request.headers.get("Grampus-User", "")
    return name or getattr(handler.current_user, "username", "") or "user"


def _saving(path: str, data: bytes, tag: str) -> Callable[[Notes], SavedNote]:
    """Returns a function that saves a note. With a tag, the function raises ConditionFailed if
    another page has saved meanwhile. A note that was deleted or renamed meanwhile is created
    again."""

    def save(notes: Notes) -> SavedNote:
        try:
            return notes.put(path, data, tag=tag, replace=not tag)
        except ConditionFailed as error:
            if reader := tag.partition("-")[2]:
                # Revision 0 creates the note. The page keeps its old tag, so its further saves are
                # accepted here too, until somebody else saves.
                with suppress(ConditionFailed):
                    return notes.put(path, data, tag=f"0-{reader}")
            try:
                newest = notes.info(path)
            except NotFound:
                return notes.put(path, data)
            who = f"a program of {newest.author}" if newest.by_program else newest.author
            raise ConditionFailed(
                f"{path} was not saved: {who} has saved version {newest.version} since you opened"
                " it. Your text is still in this page: save it under another name (File > Save"
                " As), or load the new version (File > Reload from Disk)",
                newest.revision,
            ) from error

    return save


def _signature(stored: dict[str, Any]) -> str:
    """Returns the signature in the metadata of a stored notebook, or ""."""
    metadata = stored.get("metadata", {})
    found = metadata.get("signature", "") if isinstance(metadata, dict) else ""
    return found if isinstance(found, str) else ""
