/** Shortens the names in a list so that you can still tell them apart. */

import { cutMiddle } from "./text"
import { textWidth } from "./text_width"

/** Each word keeps the underscores after it. */
const wordsOf = (name: string): string[] => name.match(/[^_]+_*|_+/g) ?? []
const without = (words: string[], at: number) => words.with(at, "*").join("")

function countAll(texts: string[]): Map<string, number> {
  const counts = new Map<string, number>()
  for (const text of texts) counts.set(text, (counts.get(text) ?? 0) + 1)
  return counts
}

/**
 * Returns labels of at most `length` characters. A long name loses its most common words first. It
 * keeps its last word, and each word in which it alone differs from another name.
 */
export function shortNames(names: string[], length: number): string[] {
  if (names.every((name) => name.length <= length)) return names
  const all = [...new Set(names)].map(wordsOf)
  const uses = countAll(all.flat())
  const alike = countAll(all.flatMap((words) => words.map((_, at) => without(words, at))))
  return names.map((name) => {
    const words = wordsOf(name)
    const usesAt = (at: number) => uses.get(words[at] ?? "") ?? 0
    const spare = [...words.keys()]
      .filter((at) => at < words.length - 1 && alike.get(without(words, at)) === 1)
      .sort((a, b) => usesAt(b) - usesAt(a) || b - a)
    let label = name
    for (const at of spare) {
      if (label.length <= length) break
      words[at] = "…"
      label = words.join("").replace(/_*…+/g, "…")
    }
    return cutMiddle(label, length)
  })
}

const FONT_PX = 14

/** Returns the labels for a column of names, and its width. It grows from `least` to `most` px. */
export function fitNames(names: string[], least: number, most: number) {
  const longest = names.toSorted((a, b) => b.length - a.length).slice(0, 50)
  const needed = Math.max(least, ...longest.map((name) => textWidth(name, FONT_PX)))
  const width = Math.min(needed, Math.max(least, Math.floor(most)))
  const length = Math.floor(((longest[0]?.length ?? 0) * width) / needed)
  return { width, labels: shortNames(names, length) }
}
