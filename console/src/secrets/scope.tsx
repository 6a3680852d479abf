import { useMe } from "../api/me"
import { widestPattern } from "../api/rights"

/** Asks for which workflows something new is. `*` is never filled in, because it is a choice. */
export function ScopeField({ isCredential }: { isCredential: boolean }) {
  const me = useMe()
  const own = widestPattern(me?.grants ?? [], "author") ?? "*"
  const isNeeded = isCredential && Boolean(me?.has_users)
  return (
    <label>
      For workflows
      <input
        className="field"
        name="workflows"
        required={isNeeded}
        defaultValue={own === "*" ? "" : own}
        placeholder={isNeeded ? "" : "all"}
        spellCheck={false}
      />
      <span className="quiet">a name, a prefix such as dev_*, or * for all</span>
    </label>
  )
}

/** Returns the pattern to send. A new value for `*` names none, so that it keeps its reach. */
export function patternToSend(before: { workflows: string } | undefined, data: FormData) {
  if (before) return before.workflows === "*" ? undefined : before.workflows
  return String(data.get("workflows") ?? "").trim() || undefined
}

interface ScopeProps {
  item: { workflows: string; limited?: boolean }
  /** The command that chooses its workflows, without --for. */
  command: string
}

/** Says which workflows get a secret, connection or variable. */
export function Scope({ item: { workflows, limited }, command }: ScopeProps) {
  if (!limited) {
    return <span className="secrets-scope">{workflows === "*" ? "all workflows" : workflows}</span>
  }
  return (
    <span className="secrets-scope">
      only those that existed at the upgrade or the first user.{" "}
      <span className="quiet">
        To choose: <code>{`grampus ${command} --for PATTERN`}</code>
      </span>
    </span>
  )
}
