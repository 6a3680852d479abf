"""How the tests start Chromium."""

#: Chromium contacts no other machine with these options. Playwright makes a new profile folder.
OPTIONS = [
    "--disable-quic",
    "--disable-gpu",
    # Emulating a graphics card is expensive. Terminals in JupyterLab work without one.
    "--disable-software-rasterizer",
    # Otherwise a scroll that is still being animated can undo that of the next key.
    "--disable-smooth-scrolling",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
]
