/**
 * JSON with exact numbers. JavaScript changes the last digits of long IDs, and writes 1.0 as 1, which
 * is another type in Python. Here such an integer is a `bigint`, and such a float is a `symbol` if it
 * is in a user's value. Only `writeJson` can write them.
 */

const MARK = "\ue000number "
/** Texts, which are skipped, and numbers. */
const TOKENS = /"(?:[^"\\]+|\\.)*"|-?\d[\d.eE+-]*/g
const NUMBER = "(-?\\d[\\d.eE+-]*)"
const MARKED = new RegExp(`^${MARK}${NUMBER}$`)
const ALL_MARKED = new RegExp(`"${MARK}${NUMBER}"`, "g")

const isFloat = (digits: string) => /[.eE]/.test(digits)

function markInexact(token: string): string {
  if (token.startsWith('"')) return token
  const number = Number(token)
  const isInexact = isFloat(token) ? Number.isInteger(number) : !Number.isSafeInteger(number)
  return isInexact ? `"${MARK}${token}"` : token
}

/** True for the fields of a response from which the params of a new run are made. */
const hasUserValues = (name: string, value: unknown) =>
  name === "default" || name === "choices" || (name === "params" && !Array.isArray(value))

function restore(value: unknown, isUserValue: boolean): unknown {
  if (typeof value === "object" && value !== null) {
    const fields = value as Record<string, unknown>
    for (const [name, each] of Object.entries(fields)) {
      fields[name] = restore(each, isUserValue || hasUserValues(name, each))
    }
  }
  const digits = typeof value === "string" && MARKED.exec(value)?.[1]
  if (!digits) return value
  if (!isFloat(digits)) return BigInt(digits)
  return isUserValue ? Symbol.for(digits) : Number(digits)
}

/** Reads a response or a file. Throws a SyntaxError if the text is not JSON. */
export function parseJson(text: string): unknown {
  const value: unknown = JSON.parse(text)
  if (!/\d{16}|\d\.0[,}\]]/.test(text)) return value
  const marked = text.replace(TOKENS, markInexact)
  return marked === text ? value : restore(JSON.parse(marked), false)
}

/** Reads a value that a user has written. Throws a SyntaxError if the text is not JSON. */
export function parseValue(text: string): unknown {
  // Its errors have the positions of the text without marks.
  JSON.parse(text)
  return restore(JSON.parse(text.replace(TOKENS, markInexact)), true)
}

function markExact(_: string, value: unknown): unknown {
  if (typeof value === "bigint") return `${MARK}${value}`
  return typeof value === "symbol" ? `${MARK}${value.description}` : value
}

export function writeJson(value: unknown, indent?: number): string {
  return JSON.stringify(value, markExact, indent).replace(ALL_MARKED, "$1")
}
