import type { Secret } from "../api/types"
import { HiddenField } from "./hidden_field"
import { PutDialog } from "./put_dialog"

interface SecretFormProps {
  /** The secret that gets another value; undefined for a new one. */
  before?: Secret
  onClose: () => void
}

/** Stores a secret. Its value is sent once, and nothing shows it again. */
export function SecretForm({ before, onClose }: SecretFormProps) {
  const name = before?.name ?? "NAME"
  return (
    <PutDialog
      title={before ? `New value for ${name}` : "Add a secret"}
      section="secrets"
      before={before}
      toBody={(field) => ({ value: field("value") })}
      onClose={onClose}
    >
      <HiddenField
        name="value"
        label="Value"
        required
        hint={`You won't be able to view it again.${before ? " Tasks that start from now on use the new value." : ""}`}
        command={`grampus secret put ${name} < FILE`}
      />
    </PutDialog>
  )
}
