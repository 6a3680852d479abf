import { type RefObject, useLayoutEffect, useState } from "react"

/**
 * The room for the content of a box that grows up to its `max-height`, in px. It is measured again
 * when the surroundings or `content` change.
 */
export function useRoom(box: RefObject<HTMLElement | null>, content: unknown) {
  const [room, setRoom] = useState({ width: Infinity, height: Infinity })
  // biome-ignore lint/correctness/useExhaustiveDependencies: other content can have another box
  useLayoutEffect(() => {
    const element = box.current
    if (!element) return
    const measure = () => {
      const style = getComputedStyle(element)
      const px = Number.parseFloat
      // The outer width stays the same when a scroll bar appears.
      const width = element.offsetWidth - 2 * px(style.paddingLeft) - 2
      const height = Math.floor(px(style.maxHeight)) - 2 * px(style.paddingTop) - 2
      setRoom((old) => (old.width === width && old.height === height ? old : { width, height }))
    }
    measure()
    const observer = new ResizeObserver(measure)
    for (const each of [element, element.closest(".run-parts"), document.body]) {
      if (each) observer.observe(each)
    }
    return () => observer.disconnect()
  }, [box, content])
  return room
}
