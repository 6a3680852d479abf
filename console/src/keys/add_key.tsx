import { useState } from "react"
import { address, send } from "../api/http"
import { useMayAs } from "../api/me"
import type { TxnAnswer } from "../api/types"
import type { Fields } from "../login/form_fields"
import { FormDialog } from "../people/form_dialog"
import { go } from "../routes/hash"
import { keysRoute } from "./listing"
import { encodeValue } from "./value"

/** The button that creates a key, and opens it. It never replaces one. */
export function AddKey({ prefix }: { prefix: string }) {
  const [isOpen, setOpen] = useState(false)
  const mayChange = useMayAs("author")
  async function submit(field: Fields) {
    const key = field("key")
    const put = { key, value: encodeValue(field("value")) }
    const answer = await send<TxnAnswer>(address(["kv:txn"]), {
      // biome-ignore lint/suspicious/noThenProperty: the API calls it so, and it is no function
      body: { compare: [{ key, mod_revision: 0 }], then: [{ put }] },
    })
    if (!answer.succeeded) throw new Error(`${key} exists already. To change it, open it.`)
    go(keysRoute(prefix, key))
    return null
  }
  return (
    <>
      <button type="button" className="button" disabled={!mayChange} onClick={() => setOpen(true)}>
        Add a key
      </button>
      {isOpen && (
        <FormDialog title="Add a key" action="Save" submit={submit} onClose={() => setOpen(false)}>
          <label>
            Key
            <input
              className="field mono"
              name="key"
              required
              defaultValue={prefix}
              spellCheck={false}
            />
          </label>
          <label>
            Value
            <textarea className="field mono" name="value" rows={4} spellCheck={false} />
          </label>
        </FormDialog>
      )}
    </>
  )
}
