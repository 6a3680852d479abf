// Keeps cells that a user runs before the interpreter answers: JupyterLab alone drops a cell while its note
// has no kernel. The script also replaces a kernel that doesn't respond, and shows the worker of an
// interpreter beside the name of its kernel.
(() => {
  // The notebook server may have been on the same lost machine, and takes a while to start elsewhere.
  const SERVER_WITHIN_MS = 60000;
  // Until the cluster has noticed that a worker is lost, it could start the new kernel there too.
  const NOTICED_WITHIN_MS = 15000;
  const { workers, lost, get } = window.grampusKernels;
  const replacements = new WeakMap();

  const notify = (message, type, autoClose) => app.commands.execute('apputils:notify', { message, type, options: { autoClose } });

  const sessionsOf = (id) => {
    const all = [...app.shell.widgets('main')].map((widget) => widget.context?.sessionContext ?? widget.sessionContext);
    return all.filter((each) => each?.session?.kernel?.id === id);
  };

  // The old interpreter is ended, so it can't write to the notebook even if its machine comes back.
  const startNewKernel = async (session) => {
    const { id, name } = session.session.kernel;
    notify('Starting a new kernel…', 'info', 5000);
    window.dispatchEvent(new CustomEvent('grampus-silent', { detail: { id } }));
    for (const begin = Date.now(); ; ) {
      const { body } = await get(`${app.serviceManager.serverSettings.baseUrl}api/kernels`);
      const seemsWell = body?.find((each) => each.id === id)?.interpreter.state === 'READY';
      const waited = Date.now() - begin;
      if (body && (!seemsWell || waited > NOTICED_WITHIN_MS)) break;
      if (waited > SERVER_WITHIN_MS) return void notify("No new kernel was started, because the cluster doesn't respond.", 'error', false);
      await new Promise((resolve) => setTimeout(resolve, 1000));
    }
    await session.changeKernel({ name });
  };

  const replaceKernel = (session) => {
    if (!replacements.has(session)) replacements.set(session, startNewKernel(session).finally(() => replacements.delete(session)));
    return replacements.get(session);
  };
  window.addEventListener('grampus-replace', ({ detail }) => sessionsOf(detail.id).slice(0, 1).forEach(replaceKernel));

  // JupyterLab reads a kernel's name when the kernel changes, which can be before it has a worker.
  const unnamed = new Set();
  window.addEventListener('grampus-placed', ({ detail: { id } }) => {
    for (const each of unnamed.delete(id) ? sessionsOf(id) : []) {
      each._kernelChanged.emit({ name: 'kernel', oldValue: each.session.kernel, newValue: each.session.kernel });
    }
  });

  // A kernel only announces its state when it changes, which a page that was away has missed.
  window.addEventListener('grampus-state', ({ detail: { id, state } }) => {
    for (const { session } of sessionsOf(id)) {
      if (state !== 'busy' || session.kernel.status !== 'unknown') continue;
      session.kernel._updateStatus(state);
      // JupyterLab would first wait 3 s for a reply from the kernel, and widgets give up after 4 s.
      session.kernel._sendPending();
    }
  });

  const notebooks = new WeakMap(); // The context of each notebook, by its `SessionContext`.

  // Replaces methods of JupyterLab's class `SessionContext`. Each note has an object of it.
  const change = (type) => {
    const { startKernel, _startIfNecessary, _changeKernel, restartKernel } = type;
    const name = Object.getOwnPropertyDescriptor(type, 'kernelDisplayName')?.get;
    if (!startKernel || !_startIfNecessary || !name) return;
    const starts = new WeakMap();

    // Starts one kernel for all cells that need it at the same time.
    const startOnce = (context) => {
      if (!starts.has(context)) {
        const start = startKernel.call(context).finally(() => starts.delete(context));
        starts.set(context, start);
      }
      return starts.get(context);
    };

    const isAlive = (kernel) => Boolean(kernel) && kernel.status !== 'dead';

    // JupyterLab reads this before it runs a cell, and calls `startKernel` if it is true.
    Object.defineProperty(type, 'hasNoKernel', {
      get() {
        return !isAlive(this.session?.kernel);
      },
    });
    type.startKernel = async function () {
      await this.initialize(); // This starts the kernel of a new note. Later calls have no effect.
      if (isAlive(this.session?.kernel)) return false;
      // JupyterLab itself disposes the session only some seconds after the end of a kernel, and drops cells
      // until then.
      this.session?.dispose();
      return startOnce(this);
    };
    type._startIfNecessary = async function () {
      const { shouldStart, canStart } = this.kernelPreference;
      if (this.isDisposed || this.session?.kernel || shouldStart === false || canStart === false) return false;
      return startOnce(this);
    };
    type.restartKernel = async function () {
      const id = this.session?.kernel?.id;
      if (!id || this._isRestarting) return restartKernel.call(this);
      if (!lost.has(id)) {
        let onLost;
        const loss = new Promise((resolve) => (onLost = ({ detail }) => detail.id === id && resolve()));
        window.addEventListener('grampus-lost', onLost);
        await Promise.race([restartKernel.call(this), loss]);
        window.removeEventListener('grampus-lost', onLost);
        if (this._isReady) return;
        Object.assign(this, { _isRestarting: false, _isReady: true });
      }
      if (this.session?.kernel?.id === id) await replaceKernel(this);
    };
    // JupyterLab sends the description of a new kernel as it is, and `cluster_kernels.py` reads the field.
    type._changeKernel = async function (kernel = {}) {
      if (kernel.id) return _changeKernel.call(this, kernel);
      const needs = await window.grampusNeeds(notebooks.get(this));
      const { name, ...resources } = await window.grampusResources(notebooks.get(this), kernel.name);
      return _changeKernel.call(this, { ...kernel, ...(name && { name }), grampus: { ...needs, ...resources } });
    };
    Object.defineProperty(type, 'kernelDisplayName', {
      get() {
        const id = this.session?.kernel?.id;
        const sessions = id ? [...this.sessionManager.running()] : [];
        const model = sessions.find((each) => each.kernel?.id === id);
        const worker = model?.kernel.interpreter?.worker || workers.get(id);
        if (worker) workers.set(id, worker);
        else if (id) unnamed.add(id);
        const gpu = model?.kernel.interpreter?.gpu || Number(notebooks.get(this)?.model.getMetadata('grampus_interpreter')?.gpu) || 1;
        return name.call(this).replace(/1 GPU$/, `${gpu} GPU${gpu > 1 ? 's' : ''}`) + (worker ? ` on ${worker}` : '');
      },
    });
  };

  // With `exposeAppInBrowser`, JupyterLab sets `window.jupyterapp` when its application exists.
  let app;
  Object.defineProperty(window, 'jupyterapp', {
    get: () => app,
    set: (value) => {
      app = value;
      let isChanged = false;
      const changeOnce = (session) => {
        if (!session || isChanged) return;
        isChanged = true;
        change(Object.getPrototypeOf(session));
      };
      // After a reload, a notebook may start its kernel before it is in the layout.
      app.docRegistry.addWidgetExtension('Notebook', {
        createNew: (_, context) => {
          notebooks.set(context.sessionContext, context);
          changeOnce(context.sessionContext);
        },
      });
      const look = () => {
        for (const widget of isChanged ? [] : app.shell.widgets('main')) changeOnce(widget.context?.sessionContext);
      };
      app.shell.layoutModified.connect(look);
      look();
    },
  });
})();
