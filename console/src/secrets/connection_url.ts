/** URLs of connections: what is typed openly, and the password that is typed hidden. */

/** Scheme, user, password with its colon, and the rest. */
const URL_PARTS = /^([a-z][a-z0-9+.-]*:\/\/)([^:@/?#]*)(:[^@/?#]*)?(@.*)$/is
/** What the API shows in the place of what is secret. */
const HIDDEN = "***"

/** Returns the user that a URL names, or "". */
export const userOf = (url: string): string => URL_PARTS.exec(url)?.[2] ?? ""

/** Returns the URL with a password for its user. */
export const withPassword = (url: string, password: string): string =>
  url.replace(
    URL_PARTS,
    // A function, because `$` has a meaning in a text.
    (_, scheme: string, user: string, __: string | undefined, rest: string) =>
      `${scheme}${user}:${encodeURIComponent(password)}${rest}`,
  )

/** Returns a URL that the API has shown, to be edited: without the place of its password. */
export const toEdit = (url: string): string => url.replace(`:${HIDDEN}@`, "@")

/** The secret parts that a stored connection has, and that an edit with this URL can keep. */
export function storedSecrets(shown: Record<string, string>, url: string): string[] {
  const parts = {
    url: shown.url?.endsWith(`/${HIDDEN}`),
    password: shown.url?.includes(`:${HIDDEN}@`) && URL_PARTS.test(url),
    header: shown.header,
    routing_key: shown.routing_key,
  }
  return Object.entries(parts).flatMap(([name, isStored]) => (isStored ? [name] : []))
}

/** Returns why a URL cannot be sent as it was typed into an open field, or "". */
export function urlProblem(url: string): string {
  if (url.includes(HIDDEN)) return `Replace ${HIDDEN} with the secret value.`
  return URL_PARTS.exec(url)?.[3] ? "Leave the password out of the URL. It has its own field." : ""
}
