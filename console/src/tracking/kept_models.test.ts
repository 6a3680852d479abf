import { expect, test } from "vitest"
import { findModels } from "./kept_models"

test("a library's folder is one model, and a file of its own is another", () => {
  const names = [
    "out/checkpoint-5/model.safetensors",
    "model/MLmodel",
    "model/model.pkl",
    "best.onnx",
    "loss.png",
  ]
  expect(findModels(names)).toEqual(["best.onnx", "model", "out/checkpoint-5"])
})

test("weights at the top make all files the model, and reports are no model", () => {
  expect(findModels(["config.json", "model.safetensors"])).toEqual(["."])
  expect(findModels(["report.html", "rows.csv"])).toEqual([])
})
