import { useState } from "react"
import { logout } from "../api/login"
import { changeTheme } from "../look/theme"
import { Dialog } from "../parts/dialog"
import { ProblemText } from "../parts/problem_text"
import { useChange } from "../parts/use_change"
import { go } from "../routes/hash"
import { KEY_LIST } from "./key_list"
import { useKeys } from "./keyboard"
import "./key_help.css"

/** Binds the keys that act on every page. `?` shows the list of all keys, and the way out. */
export function KeyHelp() {
  const [isOpen, setOpen] = useState(false)
  const leave = useChange({ mutationFn: logout })
  useKeys({
    "g n": () => go("/"),
    "g r": () => go("/runs"),
    "g w": () => go("/workflows"),
    "g a": () => go("/alerts"),
    "g s": () => go("/workers"),
    "g v": () => go("/services"),
    t: changeTheme,
    "?": () => setOpen(true),
  })
  if (!isOpen) return null
  return (
    <Dialog title="Keyboard shortcuts" isText onClose={() => setOpen(false)}>
      {KEY_LIST.map(({ title, keys }) => (
        <section key={title} className="key-help">
          <h3>{title}</h3>
          <dl>
            {keys.map(([names, does]) => (
              <div key={does}>
                <dt>
                  {names.map((name) => (
                    <kbd key={name}>{name}</kbd>
                  ))}
                </dt>
                <dd>{does}</dd>
              </div>
            ))}
          </dl>
        </section>
      ))}
      <ProblemText error={leave.error} />
      <div className="buttons dialog-buttons">
        <button type="button" className="button plain" onClick={() => leave.mutate()}>
          Log out of this browser
        </button>
        <button type="button" className="button" onClick={() => setOpen(false)}>
          Close
        </button>
      </div>
    </Dialog>
  )
}
