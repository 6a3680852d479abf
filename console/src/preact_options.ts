/**
 * Makes Preact behave like React where the console depends on it. Two differences remain:
 * `autoFocus` only works in a dialog that is about to open, and the `defaultValue` of a `select`
 * only finds options that have a `value`.
 */

import { options } from "preact"

export function configurePreact(): void {
  // Effects run before the next event, not after the next frame. Otherwise a dialog would miss the
  // first keys that somebody types after opening it.
  options.requestAnimationFrame = (effects) => queueMicrotask(effects)

  // Preact drops `spellCheck={false}`, because the DOM spells that property in lower case.
  const normalize = options.vnode
  options.vnode = (vnode) => {
    normalize?.(vnode)
    if (typeof vnode.type === "string" && "spellCheck" in vnode.props) {
      const { spellCheck, ...others } = vnode.props
      vnode.props = Object.assign(others, { spellcheck: spellCheck })
    }
  }
}
