/**
 * Between the params of a definition, the texts in a form, and the params of a request. What is
 * valid is decided by the server: a text that has not the form of its type is sent as it is.
 */

import { parseValue, writeJson } from "../api/json"
import { emptyRecord, own } from "../api/names"
import type { FieldProblem } from "../api/types"
import { readInteger, readNumber } from "../parts/numbers"
import type { Param, ValueSchema } from "./definition"
import { describeDefault, hasTemplate } from "./template_text"

/** Text of a field; null is the value null. */
export type Text = string | null
export type Texts = Record<string, Text>

export type Control = "text" | "choice" | "date" | "json"

const typeOf = (schema: ValueSchema) => schema.type ?? "str"

export function controlOf(param: ValueSchema): Control {
  const type = typeOf(param)
  if (param.any_of?.length) return "text"
  if (param.choices?.length || type === "bool") return "choice"
  if (type === "date") return "date"
  return type === "list" || type === "dict" || type === "json" ? "json" : "text"
}

export const choicesOf = (param: ValueSchema): unknown[] =>
  typeOf(param) === "bool" && !param.choices?.length ? [true, false] : (param.choices ?? [])

/** A value as a person writes it: texts without quotes, except where JSON is asked. */
export function toText(schema: ValueSchema, value: unknown): Text {
  if (value === null) return null
  if (typeof value === "string" && controlOf(schema) !== "json") return value
  return writeJson(value)
}

/** A default with a template gets its value when the run starts. */
const isComputed = (param: Param) => hasTemplate(writeJson(param.default ?? null))

/** What a field contains at first. */
export function initialText(param: Param): Text {
  if (param.required || isComputed(param)) return ""
  const text = toText(param, param.default ?? null)
  return text === null && !param.nullable ? "" : text
}

/** What an empty field says. */
export function hintOf(param: Param, text: Text): string {
  if (text === null) return "null"
  if (param.required) return "required"
  return param.default == null ? "" : describeDefault(toText(param, param.default) ?? "")
}

const LIMITS: [word: string, phrase: string][] = [
  ["minimum", "at least"],
  ["exclusiveMinimum", "above"],
  ["maximum", "at most"],
  ["exclusiveMaximum", "below"],
  ["multipleOf", "a multiple of"],
  ["minLength", "length at least"],
  ["maxLength", "length at most"],
  ["minItems", "length at least"],
  ["maxItems", "length at most"],
  ["pattern", "matching"],
]

/** As "int", "list of str", "date or null" or "int or str". */
export function describeType(schema: ValueSchema & Pick<Param, "json_schema">): string {
  const { items, any_of, nullable } = schema
  let text = any_of?.length ? any_of.map(describeType).join(" or ") : typeOf(schema)
  if (Array.isArray(items)) text += ` of ${items.map(describeType).join(", ")}`
  else if (items) text += ` of ${describeType(items)}`
  if (nullable) text += " or null"
  const limits = LIMITS.filter(([word]) => schema.json_schema?.[word] !== undefined)
  return [text, ...limits.map(([word, phrase]) => `${phrase} ${schema.json_schema?.[word]}`)].join(
    ", ",
  )
}

export interface Filled {
  /** Without those that have their default, which the server knows. */
  params: Record<string, unknown>
  /** By name of the param. */
  errors: Record<string, string>
}

/** Gives params the defaults that apply instead of their own, such as those of a schedule. */
export const withDefaults = (params: Param[], values: Record<string, unknown>): Param[] =>
  params.map((param) =>
    Object.hasOwn(values, param.name)
      ? { ...param, required: false, default: values[param.name] }
      : param,
  )

const mayBeEmpty = (param: Param): boolean =>
  controlOf(param) === "text" ? typeOf(param) === "str" : choicesOf(param).includes("")

/**
 * Makes the params of a request from the texts of a form. `first` has the texts that the form began
 * with: a field that you change back to its default is sent, so that no earlier value applies.
 */
export function readTexts(params: Param[], texts: Texts, first: Texts = texts): Filled {
  const filled: Filled = { params: emptyRecord(), errors: emptyRecord() }
  for (const param of params) {
    const text = own(texts, param.name) ?? null
    if (text === initialText(param) && (text === "" || text === (own(first, param.name) ?? null))) {
      // The form shows the defaults of a required model's fields, so they count as given.
      if (param.required && param.fields?.length) filled.params[param.name] = {}
      continue
    }
    // A field that was cleared has its default again, but a text can be empty.
    if (text === "" && !mayBeEmpty(param)) continue
    try {
      filled.params[param.name] = text === null ? null : toValue(param, text)
    } catch (error) {
      filled.errors[param.name] = error instanceof Error ? error.message : String(error)
    }
  }
  return filled
}

/** Splits the JSON text of a model into the texts of its fields. */
export function splitModel(fields: Param[], text: Text): Texts {
  const value = readAny(text ?? "")
  const given = (typeof value === "object" && value ? value : {}) as Record<string, unknown>
  return Object.fromEntries(
    fields.map((field) => [
      field.name,
      Object.hasOwn(given, field.name) ? toText(field, given[field.name]) : initialText(field),
    ]),
  )
}

/** The reverse of `splitModel`. If a field is invalid JSON, so is the result, and can't be sent. */
export function joinModel(fields: Param[], texts: Texts): string {
  const { params, errors } = readTexts(fields, texts)
  const [invalid] = Object.keys(errors)
  return invalid === undefined ? writeJson(params) : (own(texts, invalid) ?? "")
}

/** Throws an Error with the reason if `text` cannot be sent. */
function toValue(schema: ValueSchema, text: string): unknown {
  if (schema.any_of?.length) return readAny(text)
  if (controlOf(schema) === "choice") {
    return choicesOf(schema).find((choice) => toText(schema, choice) === text) ?? text
  }
  switch (typeOf(schema)) {
    case "int":
      return readInteger(text) ?? text
    case "float":
      return readNumber(text) ?? text
    case "date":
    case "datetime":
    case "decimal":
      return text.trim()
    case "list":
    case "dict":
    case "json":
      return readJson(text)
    default:
      return text
  }
}

function readAny(text: string): unknown {
  try {
    return parseValue(text)
  } catch {
    return text
  }
}

function readJson(text: string): unknown {
  try {
    return parseValue(text)
  } catch (error) {
    const why = error instanceof Error ? error.message : String(error)
    throw new Error(`Invalid JSON (strings need double quotes): ${why}`)
  }
}

/** Divides the problems of a refused request into those of a param, by its name, and the others. */
export function byField(problems: FieldProblem[]): {
  fields: Record<string, string>
  others: FieldProblem[]
} {
  const fields = emptyRecord<string>()
  const others: FieldProblem[] = []
  for (const problem of problems) {
    const name = /^(?:params|fields)\.([\w-]+)$/.exec(problem.field ?? "")?.[1]
    const allowed = problem.allowed ? ` (allowed: ${problem.allowed})` : ""
    if (name) fields[name] = problem.message + allowed
    else others.push(problem)
  }
  return { fields, others }
}
