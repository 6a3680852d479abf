/**
 * The part of Markdown that notes use most, as blocks and spans. All text stays text: markup in it
 * has no effect, and links lead to web pages only.
 */

export type Span =
  | { kind: "text" | "code" | "strong" | "emphasis"; text: string }
  | { kind: "link"; text: string; href: string }

export type Block =
  | { kind: "heading" | "paragraph" | "quote"; text: string }
  /** Their lines stay as they are written. */
  | { kind: "code" | "table"; text: string }
  | { kind: "list"; isOrdered: boolean; items: string[] }

const FENCE = /^\s*(```+|~~~+)/
const HEADING = /^#{1,6}\s+(.*?)\s*#*$/
const ITEM = /^\s*(?:[-*+]|(\d+)[.)])\s+(.*)$/
const QUOTE = /^\s*>\s?(.*)$/
const TABLE = /^\s*\|.*\|\s*$/

/** Returns the kind of a line, and its text without the signs that say so. */
function readLine(line: string): { kind: Block["kind"]; text: string; isOrdered?: boolean } {
  const heading = HEADING.exec(line)
  if (heading) return { kind: "heading", text: heading[1] ?? "" }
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
  for (const line of source.split("\n")) {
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
    } else if (open?.kind === kind && kind !== "heading") {
      open.text += `\n${text}`
    } else begin({ kind, text })
  }
  return blocks
}

// Each alternative ends at the first sign that can close it, so that no text takes long.
const SPAN =
  /`([^`\n]+)`|\*\*([^*\n]+)\*\*|\*([^*\s][^*\n]*)\*|\[([^[\]\n]+)\]\((https?:\/\/[^\s()]+)\)/g

export function toInline(text: string): Span[] {
  const spans: Span[] = []
  let last = 0
  for (const found of text.matchAll(SPAN)) {
    if (found.index > last) spans.push({ kind: "text", text: text.slice(last, found.index) })
    const [whole, code, strong, emphasis, link, href] = found
    if (code) spans.push({ kind: "code", text: code })
    else if (strong) spans.push({ kind: "strong", text: strong })
    else if (emphasis) spans.push({ kind: "emphasis", text: emphasis })
    else if (link && href) spans.push({ kind: "link", text: link, href })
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
