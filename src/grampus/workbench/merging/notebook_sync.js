// Merges other saves into an open notebook, also before each of its own saves. It changes single cells, so
// the cursor stays where it is, and running cells keep running. It replaces methods of JupyterLab's `Context`.
(() => {
  const { byId, mergeFields, mergeMatched, same, sameInput, sameResult, text } = window.grampusMerge;
  const { ask, unmarkResolved } = window.grampusConflicts;
  // How often a save starts over because somebody else has saved first, or a merge because the user types.
  const TRIES = 8;
  const syncs = new WeakMap();

  const newId = () => crypto.getRandomValues(new Uint32Array(2)).join('-');
  const sameInputs = (a, b) => a.length === b.length && a.every((cell, at) => sameInput(cell, b[at]));
  const inputsOf = (cells) => cells.map(({ id, cell_type, source }) => ({ id, cell_type, source: text(source) }));

  // Replaces only the part that differs, which keeps the cursor in place.
  const setSource = (shared, source) => {
    const old = shared.getSource();
    if (old === source) return;
    const [before, after] = [[...old], [...source]];
    const shorter = Math.min(before.length, after.length);
    let [head, tail] = [0, 0];
    while (head < shorter && before[head] === after[head]) head += 1;
    while (head + tail < shorter && before.at(-1 - tail) === after.at(-1 - tail)) tail += 1;
    const offset = (count) => before.slice(0, count).join('').length;
    shared.updateSource(offset(head), offset(before.length - tail), after.slice(head, after.length - tail).join(''));
  };

  const setFields = (model, old, fields) => {
    for (const key of new Set([...Object.keys(old), ...Object.keys(fields)])) {
      if (key === 'trusted' || same(old[key], fields[key])) continue;
      if (key in fields) model.setMetadata(key, fields[key]);
      else model.deleteMetadata(key);
    }
  };

  const updateCell = (cell, old, wanted) => {
    setSource(cell.sharedModel, text(wanted.source));
    setFields(cell, old.metadata, wanted.metadata);
    if (cell.type !== 'code' || cell.executionState === 'running' || sameResult(old, wanted)) return;
    cell.outputs.clear();
    cell.trusted = Boolean(wanted.metadata.trusted);
    cell.setMetadata('trusted', cell.trusted);
    cell.outputs.fromJSON(wanted.outputs);
    cell.executionCount = wanted.execution_count;
    cell.isDirty = false;
  };

  const updateCells = (model, oldCells, cells) => {
    const shared = model.sharedModel;
    const [old, wanted] = [byId(oldCells), byId(cells)];
    const stays = (a, b) => a.cell_type === b?.cell_type && same(a.attachments ?? {}, b.attachments ?? {});
    const indexOf = (id) => shared.cells.findIndex((cell) => cell.id === id);
    for (const cell of oldCells) if (!stays(cell, wanted.get(cell.id))) shared.deleteCell(indexOf(cell.id));
    cells.forEach((cell, at) => {
      const from = indexOf(cell.id);
      if (from < 0) return void shared.insertCell(at, structuredClone(cell));
      if (from > at && model.cells.get(from).executionState === 'running') {
        // JupyterLab moves a cell by replacing it, which would cut off its output. So the others move.
        for (let count = from - at; count > 0; count -= 1) shared.moveCell(at, from);
      } else if (from > at) {
        shared.moveCell(from, at);
      }
      updateCell(model.cells.get(at), old.get(cell.id), cell);
    });
  };

  class NotebookSync {
    // `follow.js` sets these.
    onLoaded = () => {};
    onMerged = () => {};
    onSaving = () => () => {};

    #app;
    // The stored version that this page has last loaded, merged or saved.
    #base = null;
    // A save that has failed may still have been stored.
    #unconfirmed = null;
    // Running cells whose stored output somebody else has updated, as they were here at that time.
    #overtaken = new Map();
    // True if the stored cells have other IDs than here, so that the interpreter wouldn't find them.
    #hasOtherIds = false;
    #queue = Promise.resolve();

    constructor(app, context) {
      this.#app = app;
      this.context = context;
    }

    // Call it when the notebook has been loaded.
    begin() {
      const { context } = this;
      const revert = context._revert.bind(context);
      this.#base = context.model.toJSON();
      context._maybeSave = () => this.#inTurn(() => this.#save());
      context._revert = async (...options) => {
        await this.#queue;
        await revert(...options);
        this.#base = context.model.toJSON();
        this.onLoaded();
      };
      context.saveState.connect((_, state) => state === 'completed' && this.#markIfSaved());
      window.dispatchEvent(new CustomEvent('grampus-notebook', { detail: this }));
    }

    // Returns true if the other save has changed more than output.
    pull() {
      return this.#inTurn(() => this.#pull());
    }

    // Without a dialog if it fails, because the user hasn't asked for it.
    saveRunningCells() {
      const save = async () => {
        const stored = byId(this.#base.cells);
        const isStored = (cell) => !this.#hasOtherIds && text(stored.get(cell.id)?.source) === cell.sharedModel.getSource();
        if (!this.context.contentsModel.writable || this.#running().every(isStored)) return;
        await window.grampusFollowMoves(this.context);
        await this.#save();
        this.#markIfSaved();
      };
      this.#inTurn(save).catch(console.warn);
    }

    #inTurn(work) {
      const result = this.#queue.then(work);
      this.#queue = result.catch(() => {});
      return result;
    }

    #running() {
      return [...this.context.model.cells].filter((cell) => cell.executionState === 'running');
    }

    #markIfSaved() {
      const { model } = this.context;
      if (model.dirty && same(model.toJSON(), this.#base)) model.dirty = false;
    }

    // Returns the IDs that their cells have here, and the merged text of the cells that both have edited.
    async #mergeSources(base, theirs) {
      const current = () => inputsOf(this.context.model.toJSON().cells);
      let result = { ids: theirs.map(({ id }) => id), sources: {} };
      if (same(base, theirs)) return result;
      try {
        for (let tries = 0; tries < TRIES; tries += 1) {
          const ours = current();
          result = await ask(this.#app, 'sources', { base, ours, theirs });
          const [sent, now] = [byId(ours), byId(current())];
          for (const sources of [result.sources, result.alternative?.sources ?? {}]) {
            for (const id of Object.keys(sources)) if (!same(sent.get(id), now.get(id))) delete sources[id];
          }
          if (same(ours, current())) break;
        }
      } catch (error) {
        // Saving has to work anyway. Cells that both have edited become conflicts.
        console.warn(error);
      }
      return result;
    }

    async #pull() {
      const { context } = this;
      const found = await this.#app.serviceManager.contents.get(context.path, { type: 'notebook', content: true });
      if (context.isDisposed) return false;
      const { model } = context;
      const theirs = found.content;
      const isOwn = this.#unconfirmed && sameInputs(this.#unconfirmed.cells, theirs.cells);
      const base = isOwn && !sameInputs(this.#base.cells, theirs.cells) ? this.#unconfirmed : this.#base;
      const matching = await this.#mergeSources(inputsOf(base.cells), inputsOf(theirs.cells));
      if (context.isDisposed) return false;
      this.#hasOtherIds = theirs.cells.some((cell, at) => cell.id !== matching.ids[at]);
      theirs.cells = theirs.cells.map((cell, at) => ({ ...cell, id: matching.ids[at] }));
      const [ours, wasDirty] = [model.toJSON(), model.dirty];
      const { cells, conflicts } = mergeMatched(base.cells, ours.cells, theirs.cells, newId, matching);
      const [before, mine, stored] = [base, ours, theirs].map((each) => byId(each.cells));
      for (const { id } of this.#running()) {
        if (!sameResult(before.get(id), stored.get(id))) this.#overtaken.set(id, mine.get(id));
      }
      updateCells(model, ours.cells, cells);
      // The tag lets the next save replace this version.
      const metadata = { ...mergeFields(base.metadata, ours.metadata, theirs.metadata), grampus: theirs.metadata.grampus };
      setFields(model, ours.metadata, metadata);
      this.#base = this.#asShown(theirs, cells);
      this.#unconfirmed = null;
      context._updateContentsModel(found);
      model.dirty = wasDirty;
      this.onMerged();
      if (conflicts) this.#warn(found, conflicts);
      return !sameInputs(base.cells, theirs.cells);
    }

    // JupyterLab normalizes the outputs that it loads, which must not look like a change by the user.
    #asShown(stored, mergedCells) {
      const [merged, shown] = [byId(mergedCells), byId(this.context.model.toJSON().cells)];
      const running = byId(this.#running());
      const isTaken = (cell) => cell.outputs && !running.has(cell.id) && sameResult(cell, merged.get(cell.id));
      const cells = stored.cells.map((cell) => (isTaken(cell) ? { ...cell, outputs: shown.get(cell.id).outputs } : cell));
      return { ...stored, cells };
    }

    #warn({ author, name }, conflicts) {
      const cells = conflicts === 1 ? 'the same cell' : `the same ${conflicts} cells`;
      // JupyterLab shows 140 characters.
      const message = `You and ${author} changed ${cells}. ${name} won't run until you choose what to keep.`;
      this.#app.commands.execute('apputils:notify', { message, type: 'warning', options: { autoClose: false } });
    }

    // A page that has lost its kernel must not replace the interpreter's output with the part that it has.
    #keepNewerOutput(cells) {
      const [running, stored] = [byId(this.#running()), byId(this.#base.cells)];
      for (const cell of cells) {
        const newer = stored.get(cell.id);
        if (running.has(cell.id) && newer?.outputs && sameResult(cell, this.#overtaken.get(cell.id))) {
          Object.assign(cell, { outputs: newer.outputs, execution_count: newer.execution_count });
          cell.metadata.trusted = Boolean(newer.metadata.trusted);
        } else {
          this.#overtaken.delete(cell.id);
        }
      }
    }

    async #save() {
      const { context } = this;
      for (let tries = 1; ; tries += 1) {
        unmarkResolved(context.model);
        const options = context._createSaveOptions();
        options.content.metadata.grampus = this.#base.metadata.grampus;
        const onSaved = this.onSaving();
        this.#keepNewerOutput(options.content.cells);
        try {
          const saved = await this.#app.serviceManager.contents.save(context.path, options);
          [this.#base, this.#unconfirmed, this.#hasOtherIds] = [options.content, null, false];
          context._updateContentsModel(saved);
          onSaved();
          return saved;
        } catch (error) {
          if (error.response?.status !== 409) this.#unconfirmed = options.content;
          if (error.response?.status !== 409 || tries === TRIES) throw error;
        }
        await this.#pull();
      }
    }
  }

  // Returns undefined for other documents. `note_changes.js` calls it for each one as it opens.
  window.grampusSync = (app, context) => {
    if (context.model.cells && !(context.isReady && context.model.dirty) && !syncs.has(context)) {
      syncs.set(context, new NotebookSync(app, context));
      context.ready.then(() => syncs.get(context).begin());
    }
    return syncs.get(context);
  };
})();
