import { QueryClientProvider } from "@tanstack/react-query"
import { options } from "preact"
import { createRoot } from "react-dom/client"
import { Router } from "wouter"
import { queries } from "./api/queries"
import { App } from "./app"
import { useHashLocation } from "./routes/hash"
import "./look/fonts.css"
import "./look/tokens.css"
import "./look/base.css"
import { applyTheme } from "./look/theme"

// Effects run before the next event, not after the next frame. Otherwise a dialog would miss the
// first keys that somebody types after opening it.
options.requestAnimationFrame = (effects) => queueMicrotask(effects)
applyTheme()

const root = document.getElementById("root")
if (root) {
  createRoot(root).render(
    <QueryClientProvider client={queries}>
      <Router hook={useHashLocation}>
        <App />
      </Router>
    </QueryClientProvider>,
  )
}
