import { type ReactNode, useLayoutEffect, useRef } from "react"
import { hideCutColumns } from "./cut_columns"
import "./wide_table.css"

interface WideTableProps {
  className: string
  label: string
  children: ReactNode
}

/** Scrolls a table between its pinned columns, and never shows half a number. */
export function WideTable({ className, label, children }: WideTableProps) {
  const box = useRef<HTMLElement>(null)
  // An observer also reports at once, so this covers every change of the cells.
  useLayoutEffect(() => {
    const element = box.current
    if (!element) return
    const observer = new ResizeObserver(() => hideCutColumns(element))
    for (const each of [element, ...element.children]) observer.observe(each)
    return () => observer.disconnect()
  })
  return (
    <section
      ref={box}
      className={`wide-table ${className}`}
      aria-label={label}
      // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard has to be able to scroll it
      tabIndex={0}
      onScroll={({ currentTarget }) => hideCutColumns(currentTarget)}
    >
      {children}
    </section>
  )
}
