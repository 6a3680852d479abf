"""The handlers of secrets and connections."""

from __future__ import annotations

from grampus.ledger.access.commands import AddPerson, GrantRole
from grampus.ledger.access.logins import LogInByProvider
from grampus.ledger.runs.commands import DeleteWorkflow
from grampus.ledger.services.commands import DeleteService
from grampus.ledger.subject import Subject, after, around, on_events
from grampus.ledger.vault import apply, choices
from grampus.ledger.vault.commands import (
    AddVaultKey,
    DeleteItem,
    PutForAll,
    PutItem,
    RecordKeyBackup,
)

VAULT = Subject(
    commands={
        AddVaultKey: apply.add_key,
        RecordKeyBackup: apply.record_backup,
        PutItem: apply.put_item,
        DeleteItem: apply.delete_item,
    },
)
CHOICES = Subject(
    commands={PutForAll: choices.put_for_all},
    wraps=[
        after(choices.forget_choice, DeleteItem),
        around(choices.mark_earlier, AddPerson, GrantRole, LogInByProvider),
        on_events(choices.unmark_deleted, DeleteWorkflow, DeleteService),
    ],
)
