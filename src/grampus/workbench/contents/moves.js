// Makes an open document follow when it, or a folder above it, is moved from outside this page. Otherwise the
// next save would bring the old folder back. `moves.py` is the other side.
(() => {
  const places = new WeakMap(); // Promises of the last known {path, cursor}, by context.

  const locate = async (context, known) => {
    const app = window.jupyterapp;
    const { contents, serverSettings } = app.serviceManager;
    const { path } = context;
    // After a rename in this page, or Save As, earlier moves are those of another document.
    const query = new URLSearchParams({ path, cursor: known?.path === path ? known.cursor : '' });
    const { body: found } = await window.grampusKernels.get(`${serverSettings.baseUrl}api/grampus/place?${query}`);
    if (!found || context.isDisposed || context.path !== path) return known;
    if (found.path !== path) {
      // JupyterLab then updates the tab and the kernel's session, as after its own renames.
      const newValue = { path: found.path, name: found.path.split('/').at(-1) };
      context._onFileChanged(contents, { type: 'rename', oldValue: { path }, newValue });
      const message = `${path} has moved to ${found.path}`;
      app.commands.execute('apputils:notify', { message, type: 'info', options: { autoClose: 8000 } });
    }
    return found;
  };

  // Resolves when `context.path` is up to date.
  const follow = (context) => {
    const earlier = places.get(context) ?? Promise.resolve();
    places.set(context, earlier.then((known) => locate(context, known)).catch(console.warn));
    return places.get(context);
  };
  window.grampusFollowMoves = follow;

  const watched = new WeakSet();
  const watchAll = () => {
    for (const { context } of window.jupyterapp.shell.widgets('main')) {
      if (!context?.save || watched.has(context)) continue;
      watched.add(context);
      follow(context);
      context.pathChanged.connect(() => follow(context));
      for (const name of ['save', 'revert']) {
        const original = context[name].bind(context);
        context[name] = (...options) => follow(context).then(() => original(...options));
      }
    }
  };

  const begin = () => {
    if (!window.jupyterapp) return setTimeout(begin, 50);
    window.jupyterapp.shell.layoutModified.connect(watchAll);
    watchAll();
  };
  begin();
})();
