/** What the person may do. The server decides: this only spares them buttons that would fail. */

export const ROLES = ["guest", "viewer", "operator", "author", "admin"] as const
export type Role = (typeof ROLES)[number]

export interface Grant {
  role: string
  pattern: string
}

/** Names with this prefix belong to Grampus itself, and only admins have a role on them. */
const BUILT_IN = "grampus."

const covers = (pattern: string, name: string): boolean =>
  pattern.endsWith("*") ? name.startsWith(pattern.slice(0, -1)) : name === pattern

/** True if the grants include `role` on a name or pattern; without one, on anything. */
export function allows(grants: Grant[], role: Role, name?: string): boolean {
  const needed = ROLES.indexOf(name?.startsWith(BUILT_IN) ? "admin" : role)
  return grants.some(
    (grant) =>
      ROLES.indexOf(grant.role as Role) >= needed &&
      (name === undefined || covers(grant.pattern, name)),
  )
}

/** The grant that `wanted` would replace with a lower role, if there is one. */
export const loweredBy = (grants: Grant[], wanted: Grant): Grant | undefined =>
  grants.find(
    ({ role, pattern }) =>
      pattern === wanted.pattern &&
      ROLES.indexOf(role as Role) > ROLES.indexOf(wanted.role as Role),
  )

/** The shortest pattern on which the grants include `role`, as the default of a form. */
export const widestPattern = (grants: Grant[], role: Role): string | undefined =>
  grants
    .filter((grant) => allows([grant], role))
    .map(({ pattern }) => pattern)
    .sort((a, b) => a.length - b.length)[0]

/** A schedule has the name of its workflow, or `WORKFLOW/NAME`. */
export const workflowOf = (schedule: string): string => schedule.split("/", 1)[0] ?? schedule

/** As "author for etl_*". */
export const grantText = ({ role, pattern }: Grant): string =>
  role === "admin" ? role : `${role} for ${pattern === "*" ? "everything" : pattern}`
