// Shows the output of cells that another page has run, even one that is closed by now. JupyterLab only shows
// the replies to its own requests. The interpreter sends steps instead (`executions.py`), and learns here
// which output this page has saved.
(() => {
  // A cell that runs for longer is saved, so that its output has a place in the stored notebook.
  const SAVE_AFTER_MS = 500;

  const richData = (cell) => (cell.outputs?.toJSON() ?? []).flatMap((output) => output.data ?? []);

  // JupyterLab hides widgets, SVG and scripts in output that isn't trusted. `data` comes from the page's own
  // kernel, like the output of a running cell.
  const trustIfSame = (cell, data) => {
    if (cell && window.grampusMerge.same(richData(cell), data)) cell.trusted = true;
  };

  class Follower {
    #sync;
    #context;
    #kernel = null;
    // The latest execution of each cell, by cell ID. Those of other pages have `displays`: the positions of
    // their outputs, by display ID.
    #executions = new Map();
    // An interpreter of an older release has no heartbeat. It would pass our messages on to its kernel, whose
    // reaction makes a running cell look idle.
    #hasHeartbeat = false;
    #hasSkipped = false;
    #saveTimer = null;

    constructor(sync) {
      this.#sync = sync;
      this.#context = sync.context;
      const session = this.#context.sessionContext;
      const onSteps = ({ detail }) => {
        if (!this.#kernel || !detail.url.includes(this.#kernel.clientId)) return;
        for (const step of detail.steps) this.#take(step);
      };
      const onHeartbeat = ({ detail }) => {
        if (this.#hasHeartbeat || detail.id !== this.#kernel?.id) return;
        this.#hasHeartbeat = true;
        this.#follow();
      };
      // Only this page has the cells that wait for a connection, so the browser asks before it closes.
      const onLeave = (event) => {
        if (!this.#kernel?._pendingMessages.some(({ header }) => header.msg_type === 'execute_request')) return;
        event.preventDefault();
        const message = "Some cells haven't reached the kernel yet. They won't run if you close this page.";
        window.jupyterapp.commands.execute('apputils:notify', { message, type: 'warning', options: { autoClose: 10000 } });
      };
      for (const [name, listener] of [['grampus-steps', onSteps], ['grampus-state', onHeartbeat], ['beforeunload', onLeave]]) {
        window.addEventListener(name, listener);
        this.#context.disposed.connect(() => window.removeEventListener(name, listener));
      }
      session.kernelChanged.connect(() => this.#attach());
      session.connectionStatusChanged.connect(() => this.#follow());
      sync.onLoaded = () => this.#follow();
      sync.onMerged = () => this.#hasSkipped && this.#follow();
      sync.onSaving = () => this.#onSaving();
      this.#attach();
    }

    #attach() {
      if (this.#kernel === this.#context.sessionContext.session?.kernel) return;
      for (const [id, { displays }] of this.#executions) {
        const cell = displays && this.#cell(id);
        if (cell) cell.executionState = 'idle';
      }
      this.#executions.clear();
      this.#hasHeartbeat = false;
      this.#kernel = this.#context.sessionContext.session?.kernel;
      this.#kernel?.anyMessage.connect((_, { msg, direction }) => {
        if (direction === 'send' && msg.header.msg_type === 'execute_request') this.#onRun(msg);
      });
    }

    #follow() {
      if (this.#kernel?.connectionStatus !== 'connected') return;
      this.#hasSkipped = false;
      const untrusted = [...this.#context.model.cells].filter((cell) => !cell.trusted && richData(cell).length);
      this.#send('grampus_follow', { untrusted: untrusted.map((cell) => cell.id) });
    }

    #send(type, content) {
      const kernel = this.#kernel;
      if (!this.#hasHeartbeat || kernel.isDisposed || kernel.status === 'dead') return;
      const id = crypto.getRandomValues(new Uint32Array(3)).join('-');
      const header = { msg_id: id, msg_type: type, session: kernel.clientId, username: '', version: '5.3' };
      header.date = new Date().toISOString();
      kernel._sendMessage({ channel: 'control', header, parent_header: {}, metadata: {}, content, buffers: [] });
    }

    #onRun({ header, metadata }) {
      if (!metadata.cellId) return;
      this.#executions.set(metadata.cellId, { request: header.msg_id });
      this.#saveTimer ??= setTimeout(() => {
        this.#saveTimer = null;
        this.#sync.saveRunningCells();
      }, SAVE_AFTER_MS);
    }

    // Returns what to call if the save succeeds.
    #onSaving() {
      const ended = [...this.#executions].filter(([id]) => this.#cell(id)?.executionState !== 'running');
      const requests = ended.map(([, { request }]) => request);
      return () => requests.length && this.#send('grampus_saved', { requests });
    }

    #cell(id) {
      if (this.#context.isDisposed) return undefined;
      return [...this.#context.model.cells].find((cell) => cell.id === id && cell.type === 'code');
    }

    #take(step) {
      const cell = this.#cell(step.cell);
      if (step.do === 'begin') return this.#begin(cell, step);
      if (step.do === 'trust') return trustIfSame(cell, step.data);
      const { request, displays } = this.#executions.get(step.cell) ?? {};
      if (!cell || !displays || request !== step.request) return;
      const { outputs } = cell;
      const positions = displays.get(step.display) ?? [];
      if (step.do === 'add') {
        outputs.add(step.output);
        if (step.display) displays.set(step.display, [...positions, outputs.length - 1]);
      } else if (step.do === 'update') {
        for (const at of positions) if (outputs.get(at)?.type === 'display_data') outputs.set(at, step.output);
      } else if (step.do === 'clear') {
        outputs.clear();
        displays.clear();
      } else if (step.do === 'end') {
        cell.executionCount = step.count;
        cell.executionState = 'idle';
      }
    }

    #begin(cell, step) {
      const before = this.#executions.get(step.cell);
      const isKnown = step.is_under_way || before?.request === step.request;
      if (!cell || !(isKnown || cell.sharedModel.getSource() === step.code)) {
        // The other page hasn't saved that code yet.
        this.#hasSkipped = true;
        if (cell && before?.displays) cell.executionState = 'idle';
        return;
      }
      const future = this.#kernel._futures.get(before?.request);
      if (future) future.onIOPub = () => {};
      this.#executions.set(step.cell, { request: step.request, displays: new Map() });
      cell.sharedModel.transact(() => cell.clearExecution(), false, 'silent-change');
      cell.executionState = 'running';
    }
  }

  window.addEventListener('grampus-notebook', ({ detail }) => new Follower(detail));
})();
