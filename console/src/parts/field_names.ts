/** Names a field of a request as a form does: `grants.0.pattern` is "pattern". */
export const fieldName = (path: string): string =>
  path.replace(/^(body|query|path|fields|params)\./, "").replace(/^.*\.\d+\.(?=\D)/, "")
