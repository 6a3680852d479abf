import { address, send } from "../api/http"
import { PAGE } from "../api/login"
import { type Grant, grantText, loweredBy } from "../api/rights"
import type { NewInvitation, NewUser } from "../api/types"
import type { Fields } from "../login/form_fields"
import { useMethods } from "../login/single_sign_on"
import { Command } from "../parts/command"
import { FormDialog } from "./form_dialog"
import { grantOf, RoleFields } from "./role_fields"

interface FormProps {
  onClose: () => void
}

const invite = (user: string) => send<NewInvitation>(address(["users", user, "invitation"]))

function InvitationLink({ user, invitation }: NewInvitation) {
  const page = useMethods().data?.url ?? PAGE
  return (
    <>
      <p>
        Send this link to <b>{user}</b>. It works once, within 24 hours.
      </p>
      <Command text={`${page}/#invitation=${invitation}`} label="the link" />
    </>
  )
}

export function AddUser({ onClose }: FormProps) {
  async function submit(field: Fields) {
    const name = field("name").trim()
    const login = !field("program")
    const body = { name, grants: [grantOf(field)], login }
    const { notices } = await send<NewUser>(address(["users"]), { body })
    return (
      <>
        {login ? (
          <InvitationLink {...(await invite(name))} />
        ) : (
          <p>
            <b>{name}</b> has been added. Click the name in the list to create a token.
          </p>
        )}
        {notices.map((text) => (
          <p key={text} className="quiet">
            {text}
          </p>
        ))}
      </>
    )
  }
  return (
    <FormDialog title="Add a user" action="Add user" submit={submit} onClose={onClose}>
      <label>
        Name
        <input className="field" name="name" required autoCapitalize="none" spellCheck={false} />
      </label>
      <RoleFields />
      <fieldset>
        <label className="put-form-choice">
          <input type="checkbox" name="program" />A program, which has tokens but can't log in
        </label>
      </fieldset>
    </FormDialog>
  )
}

export function Invite({ user, onClose }: FormProps & { user: string }) {
  return (
    <FormDialog
      title={`Invite ${user}`}
      action="Create link"
      submit={async () => <InvitationLink {...(await invite(user))} />}
      onClose={onClose}
    >
      <p>
        With the link, {user} chooses a new password or single sign-on, which ends their other
        logins. Earlier invitations stop working.
      </p>
    </FormDialog>
  )
}

/** Gives a role to `who`, which is a user or `group:NAME`. Without it, the form asks for a group. */
export function GrantRole({ who, onClose }: FormProps & { who: string }) {
  async function submit(field: Fields) {
    const group = `group:${field("group").replace(/^group:/, "")}`
    const body = { who: who || group, ...grantOf(field) }
    const path = address(["grants"])
    // The server replaces the role on the same pattern, even with a lower one.
    const held = await send<{ grants: Grant[] }>(path, { body: { ...body, dry_run: true } })
    const higher = loweredBy(held.grants, body)
    if (higher) {
      throw new Error(
        `${body.who} is already ${grantText(higher)}, which includes ${body.role}. To lower the role, revoke it first.`,
      )
    }
    await send(path, { body })
    return null
  }
  return (
    <FormDialog
      title={`Give ${who || "a group"} a role`}
      action="Grant role"
      submit={submit}
      onClose={onClose}
    >
      {!who && (
        <label>
          Group
          <input className="field" name="group" required spellCheck={false} />
          <span className="quiet">exactly as the provider sends it, such as /data/etl</span>
        </label>
      )}
      <RoleFields />
    </FormDialog>
  )
}
