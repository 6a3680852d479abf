/** The blocks of the Markdown that notes and reports use most. `markdown_spans` reads their text. */

import { isSeparator } from "./tables"

export type Block =
  | { kind: "paragraph" | "quote" | "rule"; text: string }
  | { kind: "heading"; text: string; level: number }
  /** Their lines stay as they are written. */
  | { kind: "code" | "table"; text: string }
  /** Each item is Markdown again, like a quote. `start` is null for bullets. */
  | { kind: "list"; start: number | null; items: string[] }

const FENCE = /^\s*(`{3,}(?=[^`]*$)|~{3,})/
const HEADING = /^ {0,3}(#{1,6})\s(.*)$/
const UNDERLINE = /^(=+|-{2,})\s*$/
const RULE = /^(-{3,}|\*{3,}|_{3,})\s*$/
const ITEM = /^\s*(?:[-*+]|(\d{1,9})[.)])\s+/
const QUOTE = /^\s*>\s?/
const TABLE = /^\s*\|.*\|\s*$/
const COMMENT = /^\s*<!--((?!-->).)*-->\s*$/
const CODE_INDENT = 4

const isBlank = (line: string) => line.trim() === ""
const indentOf = (line: string) => line.length - line.trimStart().length
const outdent = (line: string, most: number) => line.slice(Math.min(most, indentOf(line)))

/** The lines that are left to read. */
class Lines {
  private readonly lines: string[]
  private at = 0

  /** Drops the margin of a text that was indented with the code around it. */
  constructor(source: string) {
    const lines = source
      .split(/\r\n|[\r\n\u2028\u2029]/)
      .map((line) => line.replace(/^\t+/, (tabs) => " ".repeat(CODE_INDENT * tabs.length)))
    const margin = lines
      .filter((line) => !isBlank(line))
      .reduce((least, line) => Math.min(least, indentOf(line)), source.length)
    this.lines = lines.map((line) => outdent(line, margin))
  }

  hasMore = () => this.at < this.lines.length
  peek = (ahead = 0) => this.lines[this.at + ahead] ?? ""
  take = () => this.lines[this.at++] ?? ""

  takeWhile(belongs: (line: string) => boolean): string[] {
    const taken: string[] = []
    while (this.hasMore() && belongs(this.peek())) taken.push(this.take())
    return taken
  }
}

const isAtTable = (lines: Lines) =>
  TABLE.test(lines.peek()) || (lines.peek().includes("|") && isSeparator(lines.peek(1)))

const isAtProse = (lines: Lines) =>
  !isBlank(lines.peek()) &&
  !isAtTable(lines) &&
  ![FENCE, HEADING, UNDERLINE, RULE, ITEM, QUOTE, COMMENT].some((sign) => sign.test(lines.peek()))

export function toBlocks(source: string): Block[] {
  const lines = new Lines(source)
  const blocks: Block[] = []
  while (lines.hasMore()) {
    if (isBlank(lines.peek()) || COMMENT.test(lines.peek())) lines.take()
    else blocks.push(readBlock(lines))
  }
  return blocks
}

function readBlock(lines: Lines): Block {
  const first = lines.peek()
  const fence = FENCE.exec(first)?.[1]
  if (fence) {
    lines.take()
    const code = lines.takeWhile((line) => !line.trim().startsWith(fence))
    lines.take()
    return { kind: "code", text: code.map((line) => outdent(line, indentOf(first))).join("\n") }
  }
  const [, hashes, title = ""] = HEADING.exec(first) ?? []
  if (hashes) {
    lines.take()
    return { kind: "heading", text: title.replace(/\s#+\s*$/, "").trim(), level: hashes.length }
  }
  if (RULE.test(first)) return { kind: "rule", text: lines.take() }
  if (ITEM.test(first)) return readList(lines)
  if (QUOTE.test(first)) {
    const quoted = lines.takeWhile((line) => QUOTE.test(line))
    return { kind: "quote", text: quoted.map((line) => line.replace(QUOTE, "")).join("\n") }
  }
  if (isAtTable(lines)) {
    return { kind: "table", text: lines.takeWhile((line) => line.includes("|")).join("\n") }
  }
  if (indentOf(first) >= CODE_INDENT) {
    const code = lines.takeWhile((line) => isBlank(line) || indentOf(line) >= CODE_INDENT)
    const text = code.map((line) => outdent(line, CODE_INDENT)).join("\n")
    return { kind: "code", text: text.trimEnd() }
  }
  const prose = [lines.take(), ...lines.takeWhile(() => isAtProse(lines))]
  const text = prose.map((line) => line.trimStart()).join("\n")
  if (!UNDERLINE.test(lines.peek())) return { kind: "paragraph", text }
  return { kind: "heading", text, level: lines.take().startsWith("=") ? 1 : 2 }
}

function readList(lines: Lines): Block {
  const items: string[] = []
  let marker = ITEM.exec(lines.peek())
  const number = marker?.[1]
  while (marker && Boolean(marker[1]) === Boolean(number)) {
    const width = marker[0].length
    const first = lines.take()
    const indent = indentOf(first)
    const rest = lines.takeWhile(
      (line) =>
        isBlank(line) ||
        indentOf(line) > indent + 1 ||
        (!isBlank(lines.peek(-1)) && isAtProse(lines)),
    )
    const item = [first.slice(width), ...rest.map((line) => outdent(line, width))]
    items.push(item.join("\n").trimEnd())
    marker = ITEM.exec(lines.peek())
  }
  return { kind: "list", start: number ? Number(number) : null, items }
}
