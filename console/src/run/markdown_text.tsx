import { createContext, memo, useContext } from "react"
import { type Block, toBlocks } from "./markdown"
import { type Span, toInline } from "./markdown_spans"
import { TableView } from "./table_view"
import { readMarkdownTable } from "./tables"

/** Returns the address of a file beside the text. Pictures never come from anywhere else. */
export const FilesBeside = createContext<(path: string) => string | undefined>(() => undefined)
const EMBEDDED = /^data:image\/(png|jpeg|gif|webp);base64,/
/** Lists and quotes that lie deeper stay as they are written. */
const MAX_DEPTH = 8
const STYLES = { strong: "strong", emphasis: "em", struck: "del" } as const

/** Markdown as elements of the page. Nothing of it is ever parsed as HTML. */
export const MarkdownText = memo(function MarkdownText({ source }: { source: string }) {
  return (
    <div className="notebook-markdown">
      <Blocks source={source} depth={0} />
    </div>
  )
})

function Blocks({ source, depth }: { source: string; depth: number }) {
  if (depth > MAX_DEPTH) return <pre>{source}</pre>
  return toBlocks(source).map((block, index) => (
    <BlockElement key={index} block={block} depth={depth} />
  ))
}

function BlockElement({ block, depth }: { block: Block; depth: number }) {
  switch (block.kind) {
    case "heading":
      return (
        <h3 data-level={block.level}>
          <Inline text={block.text} />
        </h3>
      )
    case "rule":
      return <hr />
    case "code":
      return <pre>{block.text}</pre>
    case "table": {
      const table = readMarkdownTable(block.text)
      return table ? (
        <TableView table={table} show={(text) => <Inline text={text} />} />
      ) : (
        <pre>{block.text}</pre>
      )
    }
    case "quote":
      return (
        <blockquote>
          <Blocks source={block.text} depth={depth + 1} />
        </blockquote>
      )
    case "list": {
      const items = block.items.map((item, index) => (
        <li key={index}>
          <Blocks source={item} depth={depth + 1} />
        </li>
      ))
      if (block.start === null) return <ul>{items}</ul>
      // The numbers stand in the padding, and would lose their first digits if it were too narrow.
      const digits = String(block.start + items.length - 1).length
      return (
        <ol start={block.start} style={{ paddingLeft: `${digits + 1.5}ch` }}>
          {items}
        </ol>
      )
    }
    default:
      return (
        <p>
          <Inline text={block.text} />
        </p>
      )
  }
}

const Inline = ({ text }: { text: string }) =>
  toInline(text).map((span, index) => <SpanElement key={index} span={span} />)

function SpanElement({ span }: { span: Span }) {
  const findFile = useContext(FilesBeside)
  switch (span.kind) {
    case "picture": {
      const url = EMBEDDED.test(span.href) ? span.href : findFile(span.href)
      if (url) return <img src={url} alt={span.text} />
      return <span className="quiet">[picture not kept: {span.text || span.href}]</span>
    }
    case "file": {
      const url = findFile(span.href)
      if (!url) return `${span.text} (${span.href})`
      return (
        <a href={url} target="_blank" rel="noopener noreferrer">
          {span.text}
        </a>
      )
    }
    case "code":
      return <code>{span.text}</code>
    case "strong":
    case "emphasis":
    case "struck": {
      const Style = STYLES[span.kind]
      return (
        <Style>
          <Inline text={span.text} />
        </Style>
      )
    }
    case "break":
      return <br />
    case "link":
      return (
        <a href={span.href} target="_blank" rel="noopener noreferrer">
          {span.text}
        </a>
      )
    default:
      return span.text
  }
}
