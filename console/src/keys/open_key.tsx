import { useId, useState } from "react"
import { address, send } from "../api/http"
import { useMayAs } from "../api/me"
import { LIVE_MS, refresh, useRead } from "../api/queries"
import type { Key, TxnAnswer } from "../api/types"
import { Confirm } from "../parts/dialog"
import { ProblemText } from "../parts/problem_text"
import { bytes, count, number } from "../parts/text"
import { useChange } from "../parts/use_change"
import { go, href } from "../routes/hash"
import { isOfSystem } from "./folder"
import { keysRoute } from "./listing"
import { decodeValue, encodeValue, withLineBreaksOf } from "./value"
import "./open_key.css"

const CHANGED =
  "Someone else changed this key, so your edit wasn't saved. Its current value is shown above."

/** Does `then` if the key is still as it was read. Throws if it is not. */
async function changeIfSame({ key, mod_revision }: Key, then: object): Promise<void> {
  const answer = await send<TxnAnswer>(address(["kv:txn"]), {
    // biome-ignore lint/suspicious/noThenProperty: the API calls it so, and it is no function
    body: { compare: [{ key, mod_revision }], then: [then] },
  })
  if (!answer.succeeded) throw new Error(CHANGED)
}

/** The value of a key with its revisions, and the buttons that change it. */
export function OpenKey({ name, prefix }: { name: string; prefix: string }) {
  const { data, error } = useRead<Key>(address(["kv", name]), { every: LIVE_MS })
  const [isEditing, setEditing] = useState(false)
  return (
    <section className="open-key" aria-label={name}>
      <header>
        <h2>{name}</h2>
        <a className="button plain" href={href(keysRoute(prefix))}>
          Close
        </a>
      </header>
      <ProblemText error={error} />
      {data && !error && <Shown item={data} />}
      {data && !error && !isEditing && (
        <Actions item={data} prefix={prefix} onEdit={() => setEditing(true)} />
      )}
      {data && isEditing && <Editor item={data} onClose={() => setEditing(false)} />}
    </section>
  )
}

function Shown({ item }: { item: Key }) {
  const { kind, text, size } = decodeValue(item.value)
  return (
    <>
      <pre>{text}</pre>
      <p className="quiet">
        {kind}, {bytes(size)}. Created in revision {number(item.create_revision)}
        {item.version > 1 &&
          `, written ${count(item.version, "time")}, last in revision ${number(item.mod_revision)}`}
        .{item.session !== 0 && ` It is deleted when session ${item.session} ends.`}
      </p>
    </>
  )
}

interface ActionsProps {
  item: Key
  prefix: string
  onEdit: () => void
}

function Actions({ item, prefix, onEdit }: ActionsProps) {
  const [isAsking, setAsking] = useState(false)
  const mayChange = useMayAs("author")
  async function remove() {
    await changeIfSame(item, { delete: { key: item.key } }).finally(() => void refresh("kv"))
    go(keysRoute(prefix), { replace: true })
  }
  if (isOfSystem(item.key)) {
    return <p className="quiet">Grampus itself uses this key, so it cannot be changed here.</p>
  }
  if (item.session !== 0) {
    return <p className="quiet">Only the program that holds its session should change this key.</p>
  }
  return (
    <div className="buttons">
      {decodeValue(item.value).raw !== null && (
        <button type="button" className="button" onClick={onEdit}>
          Edit
        </button>
      )}
      <button
        type="button"
        className="button plain"
        disabled={!mayChange}
        onClick={() => setAsking(true)}
      >
        Delete
      </button>
      {isAsking && (
        <Confirm
          title={`Delete ${item.key}?`}
          action="Delete key"
          onClose={() => setAsking(false)}
          onConfirm={remove}
        >
          <p>Programs that read this key won't find it anymore.</p>
        </Confirm>
      )}
    </div>
  )
}

/** Writes a new value, unless the key has changed since the person began to edit it. */
function Editor({ item, onClose }: { item: Key; onClose: () => void }) {
  // After a conflict this is the value that the person has seen together with the error.
  const [before, setBefore] = useState<Key | null>(item)
  const [text, setText] = useState(() => decodeValue(item.value).raw ?? "")
  const id = useId()
  const mayChange = useMayAs("author")
  const write = useChange({
    mutationFn: () => {
      const value = encodeValue(withLineBreaksOf(decodeValue(item.value).raw ?? "", text))
      return changeIfSame(before ?? item, { put: { key: item.key, value } })
    },
    onSuccess: onClose,
    onError: () => setBefore(null),
    onSettled: () => refresh("kv"),
  })
  return (
    <form
      className="open-key-editor"
      onSubmit={(event) => {
        event.preventDefault()
        write.mutate()
      }}
    >
      <label htmlFor={id}>New value</label>
      <textarea
        id={id}
        className="field mono"
        rows={Math.min(16, Math.max(4, text.split("\n").length + 1))}
        spellCheck={false}
        value={text}
        onChange={(event) => setText(event.target.value)}
      />
      <ProblemText error={write.error} />
      <div className="buttons">
        <button type="submit" className="button primary" disabled={write.isPending || !mayChange}>
          Save value
        </button>
        <button type="button" className="button" onClick={onClose}>
          Cancel
        </button>
      </div>
    </form>
  )
}
