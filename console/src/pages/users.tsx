import { type ReactNode, useState } from "react"
import { address } from "../api/http"
import { useMe } from "../api/me"
import { useRead } from "../api/queries"
import { type Grant, grantText } from "../api/rights"
import type { User, UserList } from "../api/types"
import { ActionButton } from "../parts/action_button"
import { Command } from "../parts/command"
import { Ago } from "../parts/live"
import { ProblemText } from "../parts/problem_text"
import { count } from "../parts/text"
import { useTitle } from "../parts/title"
import { Tokens } from "../people/tokens"
import { AddUser, GrantRole, Invite } from "../people/user_forms"
import { href } from "../routes/hash"
import "../people/people.css"

const LOGINS: Record<string, string> = {
  password: "password",
  oidc: "single sign-on",
  invited: "invited",
  "not-invited": "needs an invitation",
  none: "tokens only",
}

/** Users and groups with their roles. Only admins can read it. */
export function UsersPage() {
  useTitle("Users")
  const me = useMe()
  const { data, error } = useRead<UserList>(address(["users"]))
  const [dialog, setDialog] = useState<ReactNode>(null)
  const close = () => setDialog(null)
  const grant = (who: string) => setDialog(<GrantRole who={who} onClose={close} />)
  if (!data || !me) {
    return (
      <main className="page" aria-busy={!error}>
        <ProblemText error={error} />
      </main>
    )
  }
  if (!me.has_users) {
    return (
      <main className="page">
        <h1>Users</h1>
        <section className="people-part" aria-label="First user">
          <p className="empty">
            There are no users: whoever has the node's token can do everything. Add the first one in
            a terminal, which lists what is about to change.
          </p>
          <Command text="grampus user add NAME --role admin" />
        </section>
      </main>
    )
  }
  return (
    <main className="page">
      <header className="people-head">
        <h1>Users</h1>
        <p>
          {count(data.items.length, "user")} and {count(data.groups.length, "group")}
        </p>
      </header>
      <ProblemText error={error} />
      {data.warnings.map((text) => (
        <p key={text} className="people-warning">
          {text.replaceAll("`", '"')}
        </p>
      ))}
      <section className="people-part" aria-label="Users">
        <header>
          <h2>Users</h2>
          <button
            type="button"
            className="button"
            onClick={() => setDialog(<AddUser onClose={close} />)}
          >
            Add a user
          </button>
        </header>
        <ul className="people-list">
          {data.items.map((user) => (
            <UserRow
              key={user.name}
              user={user}
              onGrant={() => grant(user.name)}
              onInvite={() => setDialog(<Invite user={user.name} onClose={close} />)}
            />
          ))}
        </ul>
      </section>
      <section className="people-part" aria-label="Groups">
        <header>
          <h2>Groups</h2>
          <button type="button" className="button" onClick={() => grant("")}>
            Give a group a role
          </button>
        </header>
        {data.groups.length === 0 && (
          <p className="empty">No group has a role. Groups come from single sign-on.</p>
        )}
        <ul className="people-list">
          {data.groups.map(({ name, grants }) => {
            const plain = name.replace(/^group:/, "")
            const members = data.items.filter(({ groups }) => groups.includes(plain))
            return (
              <li key={name}>
                <b>{plain}</b>
                <Grants who={`group:${plain}`} grants={grants} />
                <span className="quiet">{count(members.length, "member")}</span>
                <span className="buttons">
                  <RowButton label="Grant" name={plain} onClick={() => grant(`group:${plain}`)} />
                </span>
              </li>
            )
          })}
        </ul>
      </section>
      {dialog}
    </main>
  )
}

function RowButton({ label, name, onClick }: { label: string; name: string; onClick: () => void }) {
  return (
    <button
      type="button"
      className="button plain"
      aria-label={`${label} ${name}`}
      onClick={onClick}
    >
      {label}
    </button>
  )
}

function UserRow(props: { user: User; onGrant: () => void; onInvite: () => void }) {
  const { name, grants, groups, login, last_login, disabled } = props.user
  return (
    <li>
      <a className="text" href={href(`/users/${encodeURIComponent(name)}`)}>
        <b className={disabled ? "quiet" : undefined}>{name}</b>
      </a>
      <Grants who={name} grants={grants} groups={groups} />
      <span className="quiet">
        {disabled ? "disabled" : (LOGINS[login] ?? login)}
        {last_login && (
          <>
            , last login <Ago time={last_login} />
          </>
        )}
      </span>
      <span className="buttons">
        {!disabled && <RowButton label="Grant" name={name} onClick={props.onGrant} />}
        {!disabled && login !== "none" && (
          <RowButton label="Invite" name={name} onClick={props.onInvite} />
        )}
        <ActionButton
          label={disabled ? "Enable" : "Disable"}
          name={name}
          path={address(["users", name, disabled ? "enable" : "disable"])}
          plain
          {...(!disabled && {
            confirm: {
              title: `Disable ${name}?`,
              text: `Their tokens, logins, kernels, jobs and invitations end immediately. Their workflows keep running. Their webhooks and the tokens that they created for others keep working too. To list those, run: grampus user show ${name}`,
              action: "Disable",
            },
          })}
        />
      </span>
    </li>
  )
}

function Grants({ who, grants, groups = [] }: { who: string; grants: Grant[]; groups?: string[] }) {
  return (
    <span className="people-grants">
      {grants.map((grant) => (
        <span key={grant.pattern} className="people-grant">
          {grantText(grant)}
          <ActionButton
            label="×"
            name={`Revoke ${grantText(grant)} from ${who}`}
            path={address(["grants"], { who, ...grant })}
            method="DELETE"
            plain
            confirm={{
              title: `Revoke ${grantText(grant)}?`,
              text: `${who} loses this role immediately, and so do their tokens.`,
              action: "Revoke",
            }}
          />
        </span>
      ))}
      {groups.length > 0 && (
        <span className="quiet" title={groups.join("\n")}>
          in {groups.length > 2 ? count(groups.length, "group") : groups.join(", ")}
        </span>
      )}
      {grants.length + groups.length === 0 && <span className="quiet">no role</span>}
    </span>
  )
}

/** The tokens and logins of one user, for an admin. */
export function UserPage({ name }: { name: string }) {
  useTitle(name)
  return (
    <main className="page">
      <header className="people-head">
        <h1>{name}</h1>
        <p />
        <a className="button" href={href(`/audit?user=${encodeURIComponent(name)}`)}>
          Show in the audit log
        </a>
      </header>
      <Tokens user={name} />
    </main>
  )
}
