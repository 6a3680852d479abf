/** Which of the files that a task has kept make up its report. */

import type { TaskFile } from "../api/types"
import { isThumbnail } from "./pictures"

/** Relative to the page, so that it also works behind a proxy with a prefix. */
export const urlOf = (file: TaskFile) => `.${file.url}`
export const isPicture = (file: TaskFile) => file.media_type.startsWith("image/")
export const isMarkdown = ({ name }: TaskFile) => /\.md$/i.test(name)
/** A README describes a model or a folder, not the run. */
const isDocument = (file: TaskFile) => isMarkdown(file) && !/(^|\/)readme\.md$/i.test(file.name)

/** Returns `report.md`, or else the first other Markdown file. */
export const documentOf = (files: TaskFile[]): TaskFile | undefined =>
  files.find(({ name }) => /(^|\/)report\.md$/i.test(name)) ?? files.find(isDocument)

export const picturesOf = (files: TaskFile[]): TaskFile[] =>
  files.filter((file) => isPicture(file) && !isThumbnail(file.name))

export const hasReport = (files: TaskFile[]): boolean =>
  documentOf(files) !== undefined || picturesOf(files).length > 0

/** Returns the kept file that a path in `document` means. No other address is ever loaded. */
export function findBeside(files: TaskFile[], document: string, path: string) {
  const folders = document.split("/").slice(0, -1)
  for (const step of path.split("/")) {
    if (step === "..") folders.pop()
    else if (step !== ".") folders.push(step)
  }
  const named = (wanted: string) =>
    files.find(({ name }) => name === wanted || encodeURI(name) === wanted)
  return named(folders.join("/")) ?? named(path)
}
