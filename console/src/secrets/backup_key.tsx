import { useState } from "react"
import { address, read, send } from "../api/http"
import { useMayAs } from "../api/me"
import { refresh } from "../api/queries"
import { Command } from "../parts/command"
import { ProblemText } from "../parts/problem_text"
import { useChange } from "../parts/use_change"
import { saveFile } from "../run/download"
import { Mark } from "../states/mark"
import { formatKey, readKey } from "./key_file"

/** Nobody has the key that opens the secrets in a snapshot: the button that saves it. */
export function MissingBackup() {
  const [isSaved, setSaved] = useState(false)
  const mayChange = useMayAs("admin")
  const save = useChange({
    mutationFn: async () => {
      const { keys } = await read<{ keys: string[] }>(address(["cluster", "backup-key"]))
      saveFile("grampus-backup.key", [formatKey(keys)])
      setSaved(true)
    },
    gcTime: 0,
  })
  const confirm = useChange({
    mutationFn: () => send(address(["cluster", "backup-key", "stored"])),
    onSettled: () => refresh(),
  })
  return (
    <section className="secrets-care" aria-label="Backup key">
      <Mark state="ADVICE" size={20} silent />
      <div>
        <h2>The backup key hasn't been saved</h2>
        <p>
          Without it, a restored cluster can't read its secrets. Save the key, and store it
          separately from your snapshots: anyone who has both can read all secrets.
        </p>
        <div className="buttons">
          <button
            type="button"
            className="button"
            disabled={save.isPending}
            onClick={() => save.mutate()}
          >
            Save the key as a file
          </button>
          {isSaved && (
            <button
              type="button"
              className="button primary"
              disabled={confirm.isPending || !mayChange}
              onClick={() => confirm.mutate()}
            >
              The file is in a safe place
            </button>
          )}
        </div>
        <p className="quiet">This command saves it too, with a snapshot:</p>
        <Command text="grampus cluster snapshot backup.tar" />
        <ProblemText error={save.error ?? confirm.error} />
      </div>
    </section>
  )
}

/** The cluster lacks the key of its secrets: the field that takes the file with the key. */
export function Locked({ count }: { count: number }) {
  const mayChange = useMayAs("admin")
  const [opened, setOpened] = useState<number | null>(null)
  const unlock = useChange({
    // The file is an argument, and not its text, which a mutation would keep.
    mutationFn: async (file: File) => {
      const body = { keys: readKey(await file.text()) }
      const answer = await send<{ opened: number }>(address(["cluster", "backup-key", "unlock"]), {
        body,
      })
      setOpened(answer.opened)
    },
    onSettled: () => refresh(),
    gcTime: 0,
  })
  return (
    <section className="secrets-care secrets-locked" aria-label="Locked">
      <Mark state="FAILED" size={20} silent />
      <div>
        <h2>
          {count === 1 ? "One secret is locked" : `${count} secrets and connections are locked`}
        </h2>
        <p>
          This cluster doesn't have their key, which happens after a restore without it. Tasks that
          use them wait, and continue automatically once you provide it. The key is in the file that
          was saved with the snapshot, such as backup.tar.key.
        </p>
        <label className="button">
          Unlock with the key file
          <input
            type="file"
            className="unseen"
            disabled={unlock.isPending || !mayChange}
            onChange={({ target }) => {
              const [file] = target.files ?? []
              if (file) unlock.mutate(file)
              target.value = ""
            }}
          />
        </label>
        {opened === 0 && <p role="status">This key belongs to another cluster.</p>}
        <ProblemText error={unlock.error} />
        <p className="quiet">If the file is lost, delete the locked items and add them again.</p>
        <Command text="grampus secret unlock FILE.key" />
      </div>
    </section>
  )
}
