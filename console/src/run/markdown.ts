/**
 * The part of Markdown that notes use most, as blocks and spans. All text stays text: markup in it
 * has no effect, and links lead only to web pages and to files that a task has kept.
 */

export type Span =
  | { kind: "text" | "code" | "strong" | "emphasis"; text: string }
  | { kind: "link" | "picture" | "file"; text: string; href: string }

export type Block =
  | { kind: "paragraph" | "quote" | "rule"; text: string }
  | { kind: "heading"; text: string; level: number }
  /** Their lines stay as they are written. */
  | { kind: "code" | "table"; text: string }
  | { kind: "list"; isOrdered: boolean; items: string[] }

const FENCE = /^\s*(```+|~~~+)/
const HEADING = /^#{1,6}\s(.*)$/s
const RULE = /^(-{3,}|\*{3,}|_{3,})\s*$/
const ITEM = /^\s*(?:[-*+]|(\d+)[.)])\s+(.*)$/
const QUOTE = /^\s*>\s?(.*)$/
const TABLE = /^\s*\|.*\|\s*$/

/** Returns the kind of a line, and its text without the signs that say so. */
function readLine(line: string): { kind: Block["kind"]; text: string; isOrdered?: boolean } {
  const heading = HEADING.exec(line)
  if (heading) return { kind: "heading", text: (heading[1] ?? "").replace(/\s#+\s*$/, "").trim() }
  if (RULE.test(line)) return { kind: "rule", text: "" }
  if (TABLE.test(line)) return { kind: "table", text: line }
  const item = ITEM.exec(line)
  if (item) return { kind: "list", text: item[2] ?? "", isOrdered: item[1] !== undefined }
  const quote = QUOTE.exec(line)
  if (quote) return { kind: "quote", text: quote[1] ?? "" }
  return { kind: "paragraph", text: line.trim() }
}

export function toBlocks(source: string): Block[] {
  const blocks: Block[] = []
  let fence: string | null = null
  // An empty line ends a block.
  let open: Block | undefined
  const begin = (block: Block) => {
    blocks.push(block)
    open = block
  }
  for (const line of source.split(/\r\n|[\r\n\u2028\u2029]/)) {
    if (fence !== null) {
      if (line.trim().startsWith(fence)) {
        fence = null
        open = undefined
      } else if (open?.kind === "code") open.text += (open.text && "\n") + line
      continue
    }
    const found = FENCE.exec(line)
    if (found) {
      fence = found[1] ?? ""
      begin({ kind: "code", text: "" })
      continue
    }
    if (line.trim() === "") {
      open = undefined
      continue
    }
    const { kind, text, isOrdered = false } = readLine(line)
    if (kind === "list") {
      if (open?.kind === "list" && open.isOrdered === isOrdered) open.items.push(text)
      else begin({ kind, isOrdered, items: [text] })
    } else if (kind === "paragraph" && open?.kind === "list") {
      open.items[open.items.length - 1] += ` ${text}`
    } else if (kind === "heading") {
      begin({ kind, text, level: line.search(/[^#]/) })
    } else if (open?.kind === kind) {
      open.text += `\n${text}`
    } else begin({ kind, text })
  }
  return blocks
}

// Each alternative ends at the first sign that can close it, so that no text takes long.
const SPAN =
  /`([^`\n]+)`|\*\*([^*\n]+)\*\*|\*([^*\s][^*\n]*)\*|(!?)\[([^[\]\n]*)\]\(([^\s()]+)(?: "[^"\n]*")?\)/g

export function toInline(text: string): Span[] {
  const spans: Span[] = []
  let last = 0
  for (const found of text.matchAll(SPAN)) {
    if (found.index > last) spans.push({ kind: "text", text: text.slice(last, found.index) })
    const [whole, code, strong, emphasis, bang, label = "", href = ""] = found
    if (code) spans.push({ kind: "code", text: code })
    else if (strong) spans.push({ kind: "strong", text: strong })
    else if (emphasis) spans.push({ kind: "emphasis", text: emphasis })
    else if (bang) spans.push({ kind: "picture", text: label, href })
    else if (/^https?:\/\//.test(href)) spans.push({ kind: "link", text: label || href, href })
    else if (/^[/#]|:/.test(href)) spans.push({ kind: "text", text: whole })
    else spans.push({ kind: "file", text: label, href })
    last = found.index + whole.length
  }
  if (last < text.length) spans.push({ kind: "text", text: text.slice(last) })
  return spans
}

/** A line without its markup, for places that show only text. */
export const plainText = (line: string): string =>
  toInline(line)
    .map(({ text }) => text)
    .join("")
