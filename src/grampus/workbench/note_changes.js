// Keeps the documents of this page from undoing other saves, and tells the user about those saves.
// Every few seconds it checks the open documents. Notebooks are merged (`merging/`). Any other document is
// loaded again, or if it has changes here, the page names who has saved it. This script needs
// `exposeAppInBrowser` in the configuration.
(() => {
  const INTERVAL_MS = 5000;
  const RESTORE = 'grampus:restore-version';
  const told = new Map(); // Revision of the last save that was reported to the user, by path.
  const own = new Map(); // Version that this page has saved, until another save replaces it, by path.

  // JupyterLab saves in three requests: it compares the hash and asks the user if that differs, it saves,
  // and it reads the new hash. Another save between two of them would be overwritten. So the save names the
  // revision that the first request has found, and the third one is answered from the save.
  const guardSaves = (contents) => {
    const [get, save] = [contents.get.bind(contents), contents.save.bind(contents)];
    const compared = new Map();
    const justSaved = new Map();
    const uploads = new Map();
    contents.get = async (path, options) => {
      if (!options?.hash || options.content) return get(path, options);
      if (justSaved.has(path)) return justSaved.get(path);
      compared.delete(path);
      const found = await get(path, options);
      compared.set(path, found.revision);
      return found;
    };
    contents.save = async (path, options = {}) => {
      if (options.chunk === 1) uploads.set(path, crypto.getRandomValues(new Uint32Array(2)).join('-'));
      // Only uploads have a name. The user has agreed that they replace the file.
      if (options.name) return save(path, options.chunk ? { ...options, upload: uploads.get(path) } : options);
      const result = await save(path, { ...options, revision: compared.get(path) });
      compared.delete(path);
      own.set(path, result.version);
      justSaved.set(path, result);
      setTimeout(() => justSaved.delete(path));
      return result;
    };
  };

  const warn = (app, message, actions = []) =>
    app.commands.execute('apputils:notify', { message, type: 'warning', options: { autoClose: false, actions } });

  const warnOfLoss = async (app, { path, name, last_modified }) => {
    if (told.get(path) === `gone ${last_modified}`) return;
    told.set(path, `gone ${last_modified}`);
    await warn(app, `${name} was deleted, or moved where this page can't follow. Saving creates it again.`);
  };

  const reload = async (context, found) => {
    await context.revert();
    // JupyterLab keeps the old text if the new one is empty.
    if (!found.size && context.contentsModel.hash === found.hash && !context.model.dirty) {
      context.model.fromString('');
      context.model.dirty = false;
    }
  };

  const offerOwnVersion = (app, path, found, version) => {
    const message = `A program has replaced ${found.name}. What you saved is kept as version ${version}.`;
    return warn(app, message, [{ label: `Restore version ${version}`, commandId: RESTORE, args: { path, version } }]);
  };

  const restore = async (app, { path, version }) => {
    try {
      await app.serviceManager.contents.restoreCheckpoint(path, String(version));
    } catch ({ message }) {
      await warn(app, message);
    }
    await checkOpen(app);
  };

  const check = async (app, context) => {
    const { path, contentsModel: known } = context;
    if (context.isDisposed || !context.isReady || !known) return;
    const found = await app.serviceManager.contents.get(path, { content: false }).catch((error) => {
      if (error.response?.status !== 404) throw error;
    });
    if (!found || found.hash !== known.hash) await window.grampusFollowMoves(context);
    if (context.isDisposed || context.path !== path) return;
    if (!found) return warnOfLoss(app, known);
    // The page itself may have saved meanwhile. `contentsModel` is a new object at each read.
    if (context.isDisposed || context.contentsModel.last_modified !== known.last_modified) return;
    if (known.hash ? found.hash === known.hash : found.last_modified === known.last_modified) return;
    const version = own.get(path);
    if (version === found.version) return;
    const sync = window.grampusSync(app, context);
    if (sync && !(await sync.pull())) return;
    own.delete(path);
    if (version && found.by_program) await offerOwnVersion(app, path, found, version);
    if (sync) return;
    if (!context.model.dirty) {
      await reload(context, found);
    } else if (told.get(path) !== (found.by_program ? known.last_modified : found.revision)) {
      // A program may save again and again. It is reported once.
      told.set(path, found.by_program ? known.last_modified : found.revision);
      const who = found.by_program ? `A program of ${found.author}` : found.author;
      // JupyterLab shows 140 characters.
      const advice = 'Your changes are only in this page: use Save As, or Reload from Disk.';
      await warn(app, `${who} has saved ${found.name}. ${advice}`);
    }
  };

  const checkOpen = (app) => {
    const contexts = new Set([...app.shell.widgets('main')].map((widget) => widget.context).filter(Boolean));
    // Errors are ignored here: they are reported when the user saves.
    return Promise.allSettled([...contexts].map((context) => check(app, context)));
  };

  const checkAll = async () => {
    if (!document.hidden) await checkOpen(window.jupyterapp);
    setTimeout(checkAll, INTERVAL_MS);
  };

  const begin = () => {
    const app = window.jupyterapp;
    if (!app) return setTimeout(begin, 50);
    guardSaves(app.serviceManager.contents);
    app.commands.addCommand(RESTORE, { execute: (args) => restore(app, args), describedBy: { args: {} } });
    window.grampusConflicts.guardRuns(app);
    const attach = (panel) => {
      window.grampusSync(app, panel.context);
      window.grampusConflicts.showIn(panel);
    };
    app.docRegistry.addWidgetExtension('Notebook', { createNew: attach });
    for (const panel of app.shell.widgets('main')) if (panel.context?.model.cells) attach(panel);
    setTimeout(checkAll, INTERVAL_MS);
  };
  begin();
})();
