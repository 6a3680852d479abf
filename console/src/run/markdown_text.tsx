import { createContext, memo, useContext } from "react"
import { type Block, type Span, toBlocks, toInline } from "./markdown"
import { TableView } from "./table_view"
import { readMarkdownTable } from "./tables"

/** Returns the address of a file beside the text. Pictures never come from anywhere else. */
export const FilesBeside = createContext<(path: string) => string | undefined>(() => undefined)
const EMBEDDED = /^data:image\/(png|jpeg|gif|webp);base64,/

/** Markdown as elements of the page. Nothing of it is ever parsed as HTML. */
export const MarkdownText = memo(function MarkdownText({ source }: { source: string }) {
  return (
    <div className="notebook-markdown">
      {toBlocks(source).map((block, index) => (
        <BlockElement key={index} block={block} />
      ))}
    </div>
  )
})

function BlockElement({ block }: { block: Block }) {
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
          <Inline text={block.text} />
        </blockquote>
      )
    case "list": {
      const items = block.items.map((item, index) => (
        <li key={index}>
          <Inline text={item} />
        </li>
      ))
      return block.isOrdered ? <ol>{items}</ol> : <ul>{items}</ul>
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
      return <strong>{span.text}</strong>
    case "emphasis":
      return <em>{span.text}</em>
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
