const DECIMAL = /^[-+]?(\d+\.?\d*|\.\d+)(e[-+]?\d+)?$/i

/** Reads a number as people write it, or returns null. `Number` would also take "0x10" and "". */
export function readNumber(text: string): number | null {
  return DECIMAL.test(text.trim()) && Number.isFinite(Number(text)) ? Number(text) : null
}

/** Reads a whole number of any size, or returns null. */
export function readInteger(text: string): number | bigint | null {
  if (!/^\s*[-+]?\d+\s*$/.test(text)) return null
  return Number.isSafeInteger(Number(text)) ? Number(text) : BigInt(text.replace("+", ""))
}
