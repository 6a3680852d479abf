// Shows a notebook's open conflicts, and refuses to run several cells while it has any. You can still run a
// single cell, to try a version. `tasks/notebook/conflicts.py` explains the marks.
(() => {
  const { PAIR, PLACE, TAG } = window.grampusMerge;
  const RUNS_MANY = /^notebook:(run-all-|restart-run-all|restart-and-run-)/;
  const RUNS_SELECTION = /^notebook:run-cell/;
  const TIMEOUT_MS = 30000;

  const ask = async (app, route, body) => {
    const { baseUrl, token } = app.serviceManager.serverSettings;
    const response = await fetch(`${baseUrl}api/merge/${route}`, {
      method: 'POST',
      headers: token ? { Authorization: `token ${token}` } : {},
      body: JSON.stringify(body),
      signal: AbortSignal.timeout(TIMEOUT_MS),
    });
    if (!response.ok) throw new Error((await response.json()).message);
    return response.json();
  };

  const tagsOf = (cell) => cell.getMetadata('tags') ?? [];
  const isTagged = (cell) => tagsOf(cell).includes(TAG);

  const versionsOf = (model, cell) => {
    const pair = cell.getMetadata(PAIR);
    return pair ? [...model.cells].filter((each) => each.getMetadata(PAIR) === pair) : [cell];
  };

  const isOpen = (model, cell) => {
    const versions = versionsOf(model, cell);
    return versions.some(isTagged) && (versions.length > 1 || !cell.getMetadata(PAIR));
  };

  const unmark = (cell) => {
    if (isTagged(cell)) cell.setMetadata('tags', tagsOf(cell).filter((tag) => tag !== TAG));
    cell.deleteMetadata(PAIR);
    cell.deleteMetadata(PLACE);
  };

  const unmarkResolved = (model) => {
    for (const cell of model.cells) if (cell.getMetadata(PAIR) && !isOpen(model, cell)) unmark(cell);
  };

  const keep = (model, cell) => {
    const others = versionsOf(model, cell).filter((each) => each !== cell);
    for (const other of others) model.sharedModel.deleteCell([...model.cells].indexOf(other));
    // The marks of a pair stay until the next save, so that Undo brings the conflict back.
    if (!others.length) unmark(cell);
  };

  const describe = (cell) => {
    if (cell.getMetadata(PAIR)) return ['Merge conflict: this cell has more than one version.', 'Keep this version'];
    if (cell.getMetadata(PLACE)) {
      return ['Merge conflict: two saves rearranged the cells around here. Check their order, and look for duplicates.', 'Keep this order'];
    }
    return ['Merge conflict: another save deleted or replaced this cell. If you keep it, delete any other version.', 'Keep this cell'];
  };

  const makeBanner = (model, cell) => {
    const [textContent, label] = describe(cell);
    const banner = Object.assign(document.createElement('div'), { className: 'grampus-conflict', textContent });
    banner.style.cssText = 'margin-bottom:4px;padding:4px 12px;background:#ffd54f;color:#222;font:13px sans-serif';
    const button = Object.assign(document.createElement('button'), { textContent: label });
    button.style.cssText = 'margin-left:12px;font:inherit;cursor:pointer';
    button.onclick = () => keep(model, cell);
    if (!model.readOnly) banner.append(button);
    return banner;
  };

  const drawBanners = ({ model, widgets }) => {
    for (const { node, model: cell } of widgets) {
      const banner = node.querySelector(':scope > .grampus-conflict');
      if (!isOpen(model, cell)) banner?.remove();
      // JupyterLab finds a cell's parts by their position, so the banner comes last.
      else if (!banner) node.append(makeBanner(model, cell));
    }
  };

  const showIn = ({ content, context }) => {
    let timer = null;
    const drawSoon = () => {
      timer ??= setTimeout(() => {
        timer = null;
        if (!content.isDisposed) drawBanners(content);
      }, 200);
    };
    content.modelContentChanged.connect(drawSoon);
    context.ready.then(drawSoon);
  };

  // Returns why the notebook can't run, or undefined.
  const findProblem = async (app, notebook) => {
    const cells = notebook.model.toJSON().cells.map(({ cell_type, source, metadata }) => ({ cell_type, source, metadata }));
    const [first] = await ask(app, 'conflicts', cells);
    if (!first) return undefined;
    const [index, advice] = first;
    notebook.scrollToItem(index).catch(console.warn);
    return `cell ${index + 1} has a merge conflict. ${advice}.`;
  };

  const guardRuns = (app) => {
    const execute = app.commands.execute.bind(app.commands);
    const isSuspect = ({ model }) => isTagged(model) || /<{7}|>{7}/.test(model.sharedModel.getSource());
    // These commands act on the last notebook, even if another tab has the focus.
    let notebook = null;
    const track = () => {
      if (app.shell.currentWidget?.content?.selectedCells) notebook = app.shell.currentWidget.content;
    };
    track();
    app.shell.currentChanged.connect(track);
    app.commands.execute = (id, args) => {
      if (!notebook || notebook.isDisposed) return execute(id, args);
      const runsMany = RUNS_MANY.test(id) || (RUNS_SELECTION.test(id) && notebook.selectedCells.length > 1);
      if (!runsMany || !notebook.widgets.some(isSuspect)) return execute(id, args);
      const refuse = (why) =>
        execute('apputils:notify', { message: `Nothing was run: ${why}`, type: 'error', options: { autoClose: 15000 } });
      return findProblem(app, notebook).then(
        (problem) => (problem ? refuse(problem) : execute(id, args)),
        ({ message }) => refuse(`the check for merge conflicts failed (${message}). Try again.`),
      );
    };
  };

  window.grampusConflicts = { ask, guardRuns, showIn, unmarkResolved };
})();
