/** The beginning of what `register` stores for an address with data. */
const LEADING_ADDRESS = /^\{\s*"address":\s*"([^"\\]*)",\s*/

/** Splits the value of a registration, which is an address, or JSON with `address` and other data. */
export function addressAndData(value: string): [address: string, data: string] {
  try {
    const { address, ...data } = JSON.parse(value)
    if (typeof address !== "string") return [value, ""]
    const fields = Object.entries(data).map(([name, each]) => `${name}: ${JSON.stringify(each)}`)
    return [address, fields.join(", ")]
  } catch {
    // The list has only the first KiB of each value, so long JSON arrives without its end.
    const found = LEADING_ADDRESS.exec(value)
    return found ? [found[1] ?? "", `${value.slice(found[0].length)}…`] : [value, ""]
  }
}
