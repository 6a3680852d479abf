/**
 * Reads CommonMark with GitHub's tables, struck text and bare links. HTML stays text, except for
 * `<br>` and comments.
 *
 * This module is a script of its own, which `use_markdown` loads. Others import only its types.
 */

import MarkdownIt, { type StateBlock, type StateInline, type Token } from "markdown-it"

export interface MarkdownNode {
  /** The library's name for it, as `paragraph`, `strong` or `image`. */
  kind: string
  /** What text, code and pictures contain. */
  text: string
  /** As `href`, `src`, `start`, `style` and `level`. Addresses in them are unchecked. */
  facts: Partial<Record<string, string>>
  children: MarkdownNode[]
}

/** Blocks and spans that lie deeper stay as they are written. A list takes two levels. */
const MAX_DEPTH = 18
const BREAK = /<br ?\/?>/y
/** Its length is limited, so that many unclosed ones don't take long. */
const COMMENT = /<!--.{0,2000}?-->/sy
const MAX_BLOCK_COMMENT = 50_000
const ARITHMETIC = /(?<=\d)\*\*?(?=\d)/y

/** Makes a rule that reads `pattern` as one token. */
const ruleFor = (pattern: RegExp, kind: string) => (state: StateInline, silent: boolean) => {
  pattern.lastIndex = state.pos
  const [found] = pattern.exec(state.src) ?? []
  if (!found || state.pos + found.length > state.posMax) return false
  if (!silent) state.push(kind, "", 0).content = kind === "text" ? found : ""
  state.pos += found.length
  return true
}

/** The library would drop what lies too deep. */
function keepDeepLine(state: StateBlock, line: number): boolean {
  if (state.level <= MAX_DEPTH) return false
  state.push("code_block", "", 0).content = state.getLines(line, line + 1, state.blkIndent, false)
  state.line = line + 1
  return true
}

/** A comment that begins a line can contain blank lines, headings and lists. */
function skipComment(state: StateBlock, line: number, end: number, silent: boolean): boolean {
  const start = (state.bMarks[line] ?? 0) + (state.tShift[line] ?? 0)
  if (!state.src.startsWith("<!--", start)) return false
  const close = state.src.slice(start, start + MAX_BLOCK_COMMENT).indexOf("-->")
  const after = start + close + "-->".length
  let last = line
  while (last < end && (state.eMarks[last] ?? 0) < after) last++
  if (close < 0 || last === end || state.src.slice(after, state.eMarks[last]).trim()) return false
  if (!silent) state.line = last + 1
  return true
}

const parser = new MarkdownIt({ linkify: true })
parser.block.ruler.before("table", "deep_line", keepDeepLine)
parser.block.ruler.before("fence", "comment", skipComment, { alt: ["paragraph"] })
parser.inline.ruler.before("autolink", "break", ruleFor(BREAK, "hardbreak"))
parser.inline.ruler.before("autolink", "comment", ruleFor(COMMENT, "comment"))
// In CommonMark, 2*3*4 would read 234.
parser.inline.ruler.before("emphasis", "arithmetic", ruleFor(ARITHMETIC, "text"))
// Otherwise report.md and train.py would be links.
parser.linkify.set({ fuzzyLink: false, fuzzyEmail: false })
// An address can be the name of a kept file, so it stays as it is written.
parser.normalizeLink = parser.normalizeLinkText = (address) => address

/** Drops the margin of a text that was indented with the code around it. */
function withoutMargin(source: string): string {
  const lines = source.split(/\r\n?|\n/)
  const margin = lines
    .filter((line) => line.trim() !== "")
    .reduce((least, line) => Math.min(least, line.search(/[^ \t]/)), source.length)
  return lines.map((line) => line.slice(margin)).join("\n")
}

function toNodes(tokens: Token[]): MarkdownNode[] {
  const open: MarkdownNode[][] = [[]]
  let skipped = 0
  for (const token of tokens) {
    const siblings = open.at(-1) ?? []
    const isTooDeep = !token.block && open.length > MAX_DEPTH && token.nesting > 0
    if (isTooDeep || (skipped > 0 && token.nesting < 0)) {
      skipped += token.nesting
      siblings.push({ kind: "text", text: token.markup, facts: {}, children: [] })
    } else if (token.nesting < 0) open.pop()
    else if (token.type === "inline") {
      for (const span of toNodes(token.children ?? [])) siblings.push(span)
    } else if (token.type !== "comment" && (token.type !== "text" || token.content)) {
      const kind = token.type.replace(/_open$/, "")
      const attributes = (token.attrs ?? []).map(([name, value]) => [name, String(value)])
      const facts = kind === "heading" ? { level: token.tag[1] } : Object.fromEntries(attributes)
      const node = { kind, text: token.content, facts, children: [] }
      siblings.push(node)
      if (token.nesting > 0) open.push(node.children)
    }
  }
  return open[0] ?? []
}

export const parse = (source: string) => toNodes(parser.parse(withoutMargin(source), {}))

const wordsOf = ({ kind, text, children }: MarkdownNode): string =>
  kind.endsWith("break") ? " " : text + children.map(wordsOf).join("")

/** A description without the markup of its spans, for places that show one line of text. */
export const plainText = (source: string): string =>
  toNodes(parser.parseInline(source, {})).map(wordsOf).join("")

/** The addresses of all pictures. */
export const picturesIn = (nodes: MarkdownNode[]): string[] =>
  nodes.flatMap(({ facts, children }) => facts.src ?? picturesIn(children))
