const MODEL_FILE = /\.(onnx|gguf|skops|(pkl|pickle|joblib)(\.(gz|bz2|xz|z))?)$/
/** These make their whole folder a model. */
const PART_OF_FOLDER = /(^|\/)(MLmodel|modules\.json)$|\.(safetensors|pt|pth|keras|h5)$|model\.bin$/

/** The kept files and folders that look like models, the outermost first. */
export function findModels(names: string[]): string[] {
  const folderOf = (name: string) => name.slice(0, Math.max(0, name.lastIndexOf("/"))) || "."
  const folders = new Set(names.filter((name) => PART_OF_FOLDER.test(name)).map(folderOf))
  const files = names.filter((name) => MODEL_FILE.test(name) && !folders.has(folderOf(name)))
  const depth = (path: string) => path.split("/").length
  return [...folders, ...files].sort((a, b) => depth(a) - depth(b) || a.localeCompare(b))
}
