/** Hides the columns that pinned ones cover in part, because half a number looks like another one. */

interface Span {
  left: number
  right: number
}

/** The room for the "…" beside a pinned column, in px. */
const HINT = 14

/** Text that is too wide for the room doesn't count, or you could never read it. */
export const isCut = (text: Span, room: Span): boolean =>
  text.right - text.left <= room.right - room.left && crosses(text, room)

const crosses = ({ left, right }: Span, room: Span) =>
  [room.left, room.right].some((edge) => left + 0.5 < edge && edge < right - 0.5)

function textOf(cell: Element): Span {
  const range = document.createRange()
  range.selectNodeContents(cell)
  return range.getBoundingClientRect()
}

/** `box` scrolls a table whose first column is pinned. So is a last one with the class `pinned`. */
export function hideCutColumns(box: HTMLElement): void {
  const [head, ...rows] = box.querySelector("table")?.rows ?? []
  const [name, ...headings] = head?.cells ?? []
  if (!name) return
  const hasMore = box.scrollLeft + box.clientWidth < box.scrollWidth - 1
  const last = box.querySelector(".pinned")?.getBoundingClientRect()
  const room = {
    left: name.getBoundingClientRect().right,
    right: last ? last.left - (hasMore ? HINT : 0) : box.getBoundingClientRect().right,
  }
  const cut = headings
    .filter((heading) => crosses(heading.getBoundingClientRect(), room))
    .flatMap((heading) => {
      const cells = rows.flatMap((row) => row.cells[heading.cellIndex] ?? [])
      return cells.some((cell) => isCut(textOf(cell), room)) ? [heading, ...cells] : []
    })
  box.toggleAttribute("data-more", hasMore)
  for (const cell of box.querySelectorAll("[data-cut]")) cell.removeAttribute("data-cut")
  for (const cell of cut) cell.setAttribute("data-cut", "")
}
