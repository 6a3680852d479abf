import { useState } from "react"
import { address, send } from "../api/http"
import { logout, SLOW_MS } from "../api/login"
import { useMe } from "../api/me"
import { allows, grantText } from "../api/rights"
import type { Fields } from "../login/form_fields"
import { NewPassword, newPassword } from "../login/new_password"
import { ProblemText } from "../parts/problem_text"
import { useTitle } from "../parts/title"
import { useChange } from "../parts/use_change"
import { FormDialog } from "../people/form_dialog"
import { Tokens } from "../people/tokens"
import "../people/people.css"

/** The user whom the node's token stands for. */
const NODE_USER = "user"

/** Who is logged in, with their roles, password and tokens. */
export function AccountPage() {
  useTitle("Account")
  const me = useMe()
  const [isChanging, setChanging] = useState(false)
  const leave = useChange({ mutationFn: logout })
  if (!me) return <main className="page" aria-busy />
  const isNode = !me.has_users || me.name === NODE_USER
  return (
    <main className="page">
      <header className="people-head">
        <h1>{me.name}</h1>
        <p>{isNode ? "You are logged in with the node's token." : "Your account"}</p>
        <div className="buttons">
          {me.has_password && (
            <button type="button" className="button" onClick={() => setChanging(true)}>
              Change password
            </button>
          )}
          <button type="button" className="button primary" onClick={() => leave.mutate()}>
            Log out
          </button>
        </div>
      </header>
      <ProblemText error={leave.error} />
      <section className="people-part" aria-label="Roles">
        <header>
          <h2>Roles</h2>
        </header>
        <p className="people-grants">
          {me.grants.map((grant) => (
            <span key={grantText(grant)} className="people-grant">
              {grantText(grant)}
            </span>
          ))}
          {me.grants.length === 0 && "You have no role. Ask an admin for one."}
        </p>
        {me.grants.length > 0 && !allows(me.grants, "viewer") && (
          <p>
            As a guest, you can open services by their links. The other pages require the viewer
            role.
          </p>
        )}
        {me.groups.length > 0 && <p className="quiet">Your groups: {me.groups.join(", ")}</p>}
      </section>
      {me.has_users && <Tokens user={me.name} mayCreate={!isNode} />}
      {isChanging && <PasswordForm user={me.name} onClose={() => setChanging(false)} />}
    </main>
  )
}

function PasswordForm({ user, onClose }: { user: string; onClose: () => void }) {
  async function submit(field: Fields) {
    const body = { old: field("old"), password: newPassword(field) }
    await send(address(["me", "password"]), { method: "PUT", body, timeoutMs: SLOW_MS })
    return (
      <p>
        Your password has been changed, and you've been logged out everywhere else. Your tokens
        still work.
      </p>
    )
  }
  return (
    <FormDialog
      title="Change your password"
      action="Change password"
      submit={submit}
      onClose={onClose}
    >
      <label>
        Current password
        <input
          className="field"
          name="old"
          type="password"
          autoComplete="current-password"
          required
        />
      </label>
      <NewPassword user={user} />
    </FormDialog>
  )
}
