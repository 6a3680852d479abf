/**
 * The spans of a block of Markdown. HTML stays text, except for `<br>`, and links lead only to web
 * pages and to files that a task has kept.
 */

export type Span =
  | { kind: "text" | "code" | "break"; text: string }
  /** Their text can have further spans. */
  | { kind: "strong" | "emphasis" | "struck"; text: string }
  | { kind: "link" | "picture" | "file"; text: string; href: string }

const ENTITIES = { amp: "&", lt: "<", gt: ">", quot: '"', nbsp: "\u00a0", "#39": "'", "#x27": "'" }
// Each form ends at the first sign that can close it, so that no text takes long.
const FORMS = [
  /\\(?<escaped>[!-/:-@[-`{-~])/,
  /&(?<entity>amp|lt|gt|quot|nbsp|#39|#x27);/,
  /(?<lineBreak><br ?\/?>| {2}\n|\\\n)/,
  /`(?<code>[^`\n]+)`/,
  // Between digits, stars are arithmetic: 2*3*4 must not become 234.
  /(?<arithmetic>(?<=\d)\*\*?(?=\d))/,
  /\*\*(?<strong>(?:[^*\n]|\*[^*\n]+\*)+?)\*\*/,
  /\*(?<starred>[^*\s][^*\n]*)(?<!\s)\*/,
  /(?<![^\s(])_(?<underscored>[^_\s][^_\n]*)(?<!\s)_(?![^\s.,:;!?)])/,
  /~~(?<struck>[^~\n]+)~~/,
  /(?<bang>!?)\[(?<label>[^[\]\n]*)\]\((?<href><[^<>\n]+>|[^\s()]+(?:\([^\s()]*\)[^\s()]*){0,3})(?: "[^"\n]*")?\)/,
  /<(?<bracketed>https?:\/\/[^\s<>]+)>/,
  /(?<![^\s(])(?<bare>https?:\/\/(?:[^\s<>()]|\([^\s<>()]*\))+(?<![.,:;!?'"*~]))/,
]
const SPAN = new RegExp(FORMS.map(({ source }) => source).join("|"), "g")

function readSpan(whole: string, parts: Partial<Record<string, string>>): Span {
  const { escaped, entity, lineBreak, code, strong, struck, bang, label = "" } = parts
  const emphasis = parts.starred ?? parts.underscored
  if (escaped) return { kind: "text", text: escaped }
  if (parts.arithmetic) return { kind: "text", text: whole }
  if (entity) return { kind: "text", text: ENTITIES[entity as keyof typeof ENTITIES] }
  if (lineBreak) return { kind: "break", text: " " }
  if (code) return { kind: "code", text: code }
  if (strong) return { kind: "strong", text: strong }
  if (emphasis) return { kind: "emphasis", text: emphasis }
  if (struck) return { kind: "struck", text: struck }
  const href = parts.href?.replace(/^<|>$/g, "") ?? parts.bracketed ?? parts.bare ?? ""
  if (bang) return { kind: "picture", text: label, href }
  if (/^https?:\/\//.test(href)) return { kind: "link", text: label || href, href }
  if (/^[/#]|:/.test(href)) return { kind: "text", text: whole }
  return { kind: "file", text: label, href }
}

export function toInline(text: string): Span[] {
  const spans: Span[] = []
  let last = 0
  for (const found of text.matchAll(SPAN)) {
    if (found.index > last) spans.push({ kind: "text", text: text.slice(last, found.index) })
    spans.push(readSpan(found[0], found.groups ?? {}))
    last = found.index + found[0].length
  }
  if (last < text.length) spans.push({ kind: "text", text: text.slice(last) })
  return spans
}

/** A line without its markup, for places that show only text. */
export const plainText = (line: string): string =>
  toInline(line)
    .map(({ text }) => text)
    .join("")
