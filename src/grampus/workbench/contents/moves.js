// Makes an open document follow when it, or a folder above it, is moved from outside this page. Otherwise the
// next save would bring the old folder back. `moves.py` is the other side.
(() => {
  const places = new WeakMap(); // Promises of the last known {path, cursor}, by context.

  const ask = async (path, cursor) => {
    const { baseUrl } = window.jupyterapp.serviceManager.serverSettings;
    return (await window.grampusKernels.get(`${baseUrl}api/grampus/place?${new URLSearchParams({ path, cursor })}`)).body;
  };

  const locate = async (context, known) => {
    const app = window.jupyterapp;
    const { contents } = app.serviceManager;
    const { path } = context;
    // After a rename in this page, or Save As, earlier moves are those of another document.
    const found = await ask(path, known?.path === path ? known.cursor : '');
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

  // The file browser would report "Directory not found" in a dialog, and jump to the top folder.
  const followFolder = (model) => {
    const { contents } = window.jupyterapp.serviceManager;
    const get = contents.get.bind(contents);
    // It asks about a name in the folder, because the folder itself would be listed with all its files.
    const mark = () => model.path && ask(`${model.path}/.place`, '');
    let place = mark();
    model.pathChanged.connect(() => (place = mark()));
    contents.get = (path, options) => get(path, options).catch(async (error) => {
      const isGone = error.response?.status === 404 && path === model.path && options?.content;
      const known = isGone && (await place);
      const found = known && (await ask(known.path, known.cursor));
      if (!found || found.path === known.path) throw error;
      const listing = await get(found.path.replace(/\/[^/]+$/, ''), options);
      // By then the model has taken its path from the listing.
      setTimeout(() => model._pathChanged.emit({ name: 'path', oldValue: path, newValue: model.path }));
      return listing;
    });
  };

  const begin = () => {
    if (!window.jupyterapp) return setTimeout(begin, 50);
    window.jupyterapp.shell.layoutModified.connect(watchAll);
    watchAll();
    window.jupyterapp.restored.then(() => {
      const panels = ['left', 'right'].flatMap((area) => [...window.jupyterapp.shell.widgets(area)]);
      for (const { id, model } of panels) if (id === 'filebrowser') followFolder(model);
    });
  };
  begin();
})();
