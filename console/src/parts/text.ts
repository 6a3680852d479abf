/** Numbers and names in sentences. */

/** As "2,000". Integers do without `Intl`, whose first use delays a new page: it loads locales. */
export const number = (value: number): string =>
  Number.isSafeInteger(value)
    ? String(value).replace(/\B(?=(\d{3})+$)/g, ",")
    : value.toLocaleString("en-US")

/** As "1 task" or "2,000 tasks". */
export const count = (value: number, noun: string, plural = `${noun}s`): string =>
  `${number(value)} ${value === 1 ? noun : plural}`

/** As "412 MiB". */
export function bytes(value: number): string {
  if (Math.round(value) === 1) return "1 byte"
  const units = ["bytes", "KiB", "MiB", "GiB", "TiB"]
  let unit = 0
  let rest = value
  while (rest >= 1024 && unit < units.length - 1) {
    rest /= 1024
    unit += 1
  }
  return `${unit === 0 || rest >= 100 ? Math.round(rest) : rest.toFixed(1)} ${units[unit]}`
}

/** Shortens a name to `length` characters. Similar names often differ only at their ends. */
export function cutMiddle(text: string, length: number): string {
  if (text.length <= length) return text
  const end = Math.floor(length / 2)
  return `${text.slice(0, length - end - 1)}…${text.slice(-end)}`
}
