import { type KeyboardEvent, type PointerEvent, useLayoutEffect, useRef, useState } from "react"
import "./divider.css"

const KEY = "grampus-run-divider"
/** Shares of the left side, in percent. */
const [MIN, MAX, STEP] = [25, 70, 5]

const limited = (share: number) => Math.round(Math.min(MAX, Math.max(MIN, share)) * 10) / 10

/** The line between the two sides of its parent. The browser remembers where you drag it. */
export function Divider() {
  const line = useRef<HTMLHRElement>(null)
  const [chosen, setChosen] = useState(() => Number(localStorage.getItem(KEY)) || null)
  const [shown, setShown] = useState(50)
  function shareAt(x: number): number {
    const parent = line.current?.parentElement?.getBoundingClientRect()
    return parent?.width ? limited((100 * (x - 16 - parent.left)) / parent.width) : shown
  }
  const measure = () => setShown(shareAt((line.current?.getBoundingClientRect().left ?? 0) + 8))
  // biome-ignore lint/correctness/useExhaustiveDependencies: `measure` only reads the layout
  useLayoutEffect(() => {
    const style = line.current?.parentElement?.style
    if (chosen === null) style?.removeProperty("--chosen")
    else style?.setProperty("--chosen", `${limited(chosen)}%`)
    measure()
  }, [chosen])
  function choose(share: number | null) {
    setChosen(share)
    if (share === null) localStorage.removeItem(KEY)
    else localStorage.setItem(KEY, `${share}`)
  }
  function onKeyDown(event: KeyboardEvent) {
    const by = { ArrowLeft: -STEP, ArrowRight: STEP }[event.key]
    if (by) choose(limited(shown + by))
    else if (event.key === "Enter") choose(null)
  }
  function onPointerMove(event: PointerEvent) {
    if (event.currentTarget.hasPointerCapture(event.pointerId)) choose(shareAt(event.clientX))
  }
  return (
    <hr
      ref={line}
      className="divider"
      tabIndex={0}
      aria-label="Resize the panels"
      aria-orientation="vertical"
      aria-valuemin={MIN}
      aria-valuemax={MAX}
      aria-valuenow={Math.round(shown)}
      title="Drag to resize. Double-click to reset."
      onFocus={measure}
      onKeyDown={onKeyDown}
      onPointerDown={(event) => {
        event.preventDefault() // Or else dragging selects text.
        event.currentTarget.setPointerCapture(event.pointerId)
      }}
      onPointerMove={onPointerMove}
      onDoubleClick={() => choose(null)}
    />
  )
}
