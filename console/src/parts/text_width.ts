/** Estimates the room that names take, so that a layout needs neither a browser nor its fonts. */

/** In parts of the font size, and rather too wide than too narrow. */
function widthOf(character: string): number {
  if ("mwMW…@".includes(character)) return 0.9
  if ("ijl. ".includes(character)) return 0.34
  if ("frt".includes(character)) return 0.42
  return /[a-z_]/.test(character) ? 0.59 : 0.72
}

export const textWidth = (text: string, fontPx: number): number =>
  Math.ceil([...text].reduce((sum, character) => sum + widthOf(character), 0) * fontPx)
