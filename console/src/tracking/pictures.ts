/** The pictures among files, without React. */

/** `mlflow.log_image` with a key stores a picture under such a name, and a thumbnail beside it. */
const LOGGED = /^images\/(.+)[+%]step[+%](-?\d+)[+%]timestamp[+%]\d+[+%][^/]+$/
const THUMBNAIL = /[+%]compressed\.webp$/

export const isThumbnail = (name: string): boolean => LOGGED.test(name) && THUMBNAIL.test(name)

export function captionOf(name: string): string {
  const [, key, step] = LOGGED.exec(name) ?? []
  return key ? `${key.replaceAll("~", "/")}, step ${step}` : name
}
