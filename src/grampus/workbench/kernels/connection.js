// Connects a page to an interpreter, and says why when that isn't possible. JupyterLab alone would give up
// after a few tries, and would never notice a connection whose packets are dropped. `heartbeat.py` is the
// other side.
(() => {
  const CHANNELS = /^ws(.*\/api\/kernels)\/([^/?]+)\/channels/;
  const INTERVAL_MS = 200;
  const REQUEST_MS = 5000;
  // After this time the page shows why an interpreter hasn't started, by its state.
  const START_MS = { WAITING: 3000, STARTING: 20000, READY: 20000 };
  // Seconds without a message after which a connection counts as broken. That doubles if a new one falls
  // silent at once, because a large output on a slow network looks the same.
  const [SILENCE_S, MAX_SILENCE_S] = [6, 384];
  // After a failure, the page reconnects for this long before it tells the user.
  const QUIET_MS = 4000;

  const workers = new Map(); // Names of workers by the ID of the kernel.
  const lost = new Set(); // IDs of the kernels that don't respond.
  const clients = new Map(); // What outlasts a connection, by its URL.

  const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
  const announce = (name, detail) => window.dispatchEvent(new CustomEvent(`grampus-${name}`, { detail }));

  const get = async (url) => {
    const { token } = JSON.parse(document.getElementById('jupyter-config-data').textContent);
    const headers = token ? { Authorization: `token ${token}` } : {};
    const answer = await fetch(url, { headers, cache: 'no-store', signal: AbortSignal.timeout(REQUEST_MS) }).catch(() => null);
    return { status: answer?.status ?? 0, body: answer?.ok ? await answer.json().catch(() => null) : null };
  };
  window.grampusKernels = { workers, lost, get };

  // Implements the part of the WebSocket interface that JupyterLab uses for kernels.
  const Socket = window.WebSocket;
  class KernelSocket {
    #socket = null;
    #isClosed = false;
    #isTold = false;
    #kernels;
    #id;
    #client;
    #lossTimer = null;
    #silenceTimer = null;
    binaryType = 'arraybuffer';

    constructor(url, protocols) {
      const [, rest, id] = CHANNELS.exec(url);
      [this.#kernels, this.#id] = [`http${rest}`, id];
      // `unconfirmed` has the requests after the first `confirmed` ones.
      if (!clients.has(url)) clients.set(url, { confirmed: 0, unconfirmed: [], hasBeats: false, patience: SILENCE_S });
      this.#client = clients.get(url);
      if (this.#client.hasBeats) this.#expectLoss();
      this.#connect(url, protocols);
    }

    async #connect(url, protocols) {
      for (let tries = 1; ; tries += 1) {
        const exists = await this.#waitForInterpreter();
        if (this.#isClosed) return;
        const failure = exists ? await this.#open(url, protocols, tries * 2 * REQUEST_MS) : { code: 1006 };
        if (!failure || this.#isClosed) return;
        if (!exists || tries === 5) return this.#fail(failure);
        await sleep(tries * INTERVAL_MS);
      }
    }

    // Returns false if it is certain that a connection will never succeed.
    async #waitForInterpreter() {
      const begin = Date.now();
      while (!this.#isClosed) {
        // While the interpreter has no address, the gateway sends this request to a notebook server, whose
        // answer has the field `interpreter`.
        const { status, body } = await get(`${this.#kernels}/${this.#id}`);
        const found = body?.interpreter;
        const worker = (found ?? body)?.worker;
        if (worker) {
          workers.set(this.#id, worker);
          announce('placed', { id: this.#id });
        }
        if (body && !found) return true;
        if (body?.execution_state === 'dead' || [401, 403, 404].includes(status)) break;
        if (!(found?.state in START_MS)) {
          this.#expectLoss();
        } else if (Date.now() - begin > START_MS[found.state]) {
          const reason = found.reason || 'the gateway has no connection to it yet';
          const more = `More: grampus kernel explain ${this.#id.slice(0, 8)}`;
          this.#tell(`The kernel has not started yet: ${reason}. Cells that you run wait for it. ${more}`);
        }
        await sleep(this.#isTold ? 5 * INTERVAL_MS : INTERVAL_MS);
      }
      return false;
    }

    #expectLoss() {
      if (this.#isClosed) return;
      this.#lossTimer ??= setTimeout(async () => {
        lost.add(this.#id);
        announce('lost', { id: this.#id });
        let found;
        while (this.#lossTimer) {
          const worker = found?.worker || workers.get(this.#id);
          let what = `The kernel${worker ? ` on ${worker}` : ''} isn't responding`;
          if (found?.state === 'UNREACHABLE') what = `The kernel's worker ${worker} is unreachable`;
          const action = ['Start a new kernel', () => announce('replace', { id: this.#id })];
          this.#tell(`${what}. Keep this page open to reconnect with your variables, or start over without them.`, action);
          await sleep(5 * INTERVAL_MS);
          found = (await get(this.#kernels)).body?.find(({ id }) => id === this.#id)?.interpreter ?? found;
        }
      }, QUIET_MS);
    }

    #tell(text, action) {
      if (this.#isClosed) return;
      this.#isTold = true;
      window.grampusShow({ kind: 'warning', text }, action);
    }

    #endWaiting() {
      clearTimeout(this.#lossTimer);
      lost.delete(this.#id);
      if (this.#isTold) window.grampusShow({ kind: 'over' });
      [this.#lossTimer, this.#isTold] = [null, false];
    }

    // Resolves with the event of a failure, or with null once the connection is open.
    #open(url, protocols, ms) {
      const client = this.#client;
      // An interpreter of an older release would run a repeated request twice.
      if (!client.hasBeats) client.confirmed += client.unconfirmed.splice(0).length;
      const socket = (this.#socket = new Socket(`${url}&first_request=${client.confirmed}`, protocols));
      socket.binaryType = this.binaryType;
      return new Promise((resolve) => {
        const timer = setTimeout(() => socket.close(), ms);
        socket.onclose = resolve;
        socket.onopen = (event) => {
          clearTimeout(timer);
          this.#endWaiting();
          this.#listen(socket);
          for (const data of client.unconfirmed) socket.send(data);
          this.onopen?.(event);
          resolve(null);
        };
      });
    }

    #listen(socket) {
      const client = this.#client;
      // It counts ticks of the timer, so that a page that was frozen doesn't blame the connection.
      let [silence, beats] = [0, 0];
      socket.onclose = (event) => this.#fail(event);
      socket.onmessage = (event) => this.onmessage?.(event);
      socket.addEventListener('message', () => (silence = 0));
      socket.addEventListener('grampus-beat', ({ detail: { received, state } }) => {
        if (this.#isClosed) return;
        client.confirmed += client.unconfirmed.splice(0, received - client.confirmed).length;
        client.hasBeats = true;
        if ((beats += 1) > 1) client.patience = SILENCE_S;
        announce('state', { id: this.#id, state });
      });
      this.#silenceTimer = setInterval(() => {
        if (!client.hasBeats) client.confirmed += client.unconfirmed.splice(0).length;
        if (!client.hasBeats || (silence += 1) < client.patience) return;
        if (beats <= 1) client.patience = Math.min(2 * client.patience, MAX_SILENCE_S);
        announce('silent', { id: this.#id });
        this.#fail({ code: 1006 });
      }, 1000);
    }

    #fail(event) {
      if (this.#isClosed) return;
      this.close();
      this.onclose?.(event);
    }

    get protocol() {
      return this.#socket?.protocol ?? '';
    }
    get readyState() {
      if (this.#isClosed) return Socket.CLOSED;
      return this.#socket?.readyState === Socket.OPEN ? Socket.OPEN : Socket.CONNECTING;
    }
    send(data) {
      this.#client.unconfirmed.push(data);
      this.#socket.send(data);
    }
    close(...reason) {
      this.#isClosed = true;
      this.#endWaiting();
      clearInterval(this.#silenceTimer);
      if (this.#socket) this.#socket.onmessage = null;
      this.#socket?.close(...reason);
    }
  }
  window.WebSocket = class extends Socket {
    constructor(url, protocols) {
      if (CHANNELS.test(url)) return new KernelSocket(url, protocols);
      super(url, protocols);
    }
  };
})();
