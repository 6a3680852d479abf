import { QueryClientProvider } from "@tanstack/react-query"
import { createRoot } from "react-dom/client"
import { Router } from "wouter"
import { queries } from "./api/queries"
import { App } from "./app"
import { configurePreact } from "./preact_options"
import { useHashLocation } from "./routes/hash"
import "./look/fonts.css"
import "./look/tokens.css"
import "./look/base.css"
import { applyTheme } from "./look/theme"

configurePreact()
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
