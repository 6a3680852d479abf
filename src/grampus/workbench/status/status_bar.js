// Shows in JupyterLab's status bar whether the files of the working copy are saved, and the notices of
// interpreters. A click opens the details. The page has a connection to the interpreter of each open note
// and terminal; `status_socket.py` is the other side. Text of users never becomes markup.
(() => {
  const INTERVAL_MS = 500;
  const COPIES_EVERY_MS = 15000;
  // Most downloads are over sooner, and would only make the text flicker.
  const DOWNLOAD_AFTER_MS = 500;
  const RECONNECT_EVERY_MS = 2000;
  const NO_SERVER = {
    rank: 1, title: 'No connection: notebooks cannot be saved',
    text: 'Running cells continue, and your edits stay in this page. Keep it open: it reconnects by itself.',
  };
  const STYLE = `
    #grampus-status { border: 0; background: none; color: var(--jp-ui-font-color1); cursor: pointer; padding: 0 8px;
      font: var(--jp-ui-font-size1) var(--jp-ui-font-family); height: 100%; max-width: 40vw; overflow: hidden;
      text-overflow: ellipsis; white-space: nowrap; order: 1; }
    #grampus-status:hover { background: var(--jp-layout-color3); }
    #grampus-status.warning { background: #ffd54f; color: #222; }
    #grampus-status-details { position: fixed; bottom: 30px; z-index: 1000; width: min(520px, 90vw); max-height: 60vh;
      overflow: auto; padding: 4px 16px; box-sizing: border-box; overflow-wrap: anywhere;
      background: var(--jp-layout-color1); color: var(--jp-ui-font-color1); box-shadow: var(--jp-elevation-z6);
      border: 1px solid var(--jp-border-color1); font: var(--jp-ui-font-size1)/1.5 var(--jp-ui-font-family); }
    #grampus-status-details section { margin: 10px 0; }
    #grampus-status-details h3 { font-size: inherit; margin: 0; }
    #grampus-status-details p, #grampus-status-details ul { margin: 4px 0; }
    #grampus-status-details ul { padding-left: 20px; }
    #grampus-status-details pre { max-height: 200px; overflow: auto; margin: 4px 0; padding: 6px; white-space: pre-wrap;
      background: var(--jp-layout-color2); font: var(--jp-code-font-size) var(--jp-code-font-family); }
    #grampus-status-details button { margin: 4px 8px 0 0; padding: 3px 10px; cursor: pointer; font: inherit; color: inherit;
      background: var(--jp-layout-color2); border: 1px solid var(--jp-border-color1); border-radius: 2px; }`;

  const sources = new Map(); // {socket, status} by the id of the interpreter.
  let copies = []; // What the cluster knows of copies, also of those without an interpreter.
  let isOffline = false;
  let button, details, shown, downloadSince;
  const opened = new Set(); // Keys of the parts for which the details have opened by themselves.

  const config = () => JSON.parse(document.getElementById('jupyter-config-data').textContent);
  const get = async (path) => {
    const { baseUrl, token } = config();
    const headers = token ? { Authorization: `token ${token}` } : {};
    const options = { headers, cache: 'no-store', signal: AbortSignal.timeout(10000) };
    const answer = await fetch(baseUrl + path, options).catch(() => null);
    return answer?.ok ? answer.json().catch(() => null) : null;
  };
  const element = (tag, ...children) => {
    const made = document.createElement(tag);
    made.append(...children);
    return made;
  };
  const count = (number, noun) => `${number.toLocaleString('en')} ${noun}${number === 1 ? '' : 's'}`;
  const time = (ms) => new Date(ms).toLocaleTimeString([], { hour: '2-digit', minute: '2-digit' });
  const size = (bytes) => (bytes < 1e6 ? `${Math.ceil(bytes / 1e3)} kB` : `${Math.round(bytes / 1e6)} MB`);
  const reasons = (files) => files.map(({ path, reason }) => `${path}: ${reason}`);

  // Yields what there is to say about one interpreter. Parts with a lower `rank` matter more. `actions` are
  // pairs of a label and a message to the interpreter.
  function* partsOf({ files, notices }) {
    const { worker, question, download } = files;
    if (question) {
      yield {
        rank: 0, opens: true, title: `Delete ${count(question.files, 'note')}?`,
        text: `${count(question.files, 'file')} of ${question.folder || 'your notes'} disappeared from the disk of ${worker}. The notes stay as they are until you choose.`,
        actions: [['Restore the files', { answer: 'fetch' }], ['Delete the notes', { answer: 'delete' }]],
      };
    }
    if (files.unsaved_since) {
      yield {
        rank: 1, title: `Files not saved since ${time(files.unsaved_since)}`,
        text: `Cells keep running. Their files stay on ${worker} and are saved as soon as possible.`, items: [files.problem],
      };
    }
    if (files.conflicts?.length) {
      yield {
        rank: 2, title: count(files.conflicts.length, 'conflict file'),
        text: 'These files were changed in two places at once. Both versions are kept.',
        items: files.conflicts.map(({ path, file }) => `${path}: the other version is ${file}`),
        actions: [['Dismiss', { dismiss: files.conflicts.map(({ file }) => file) }]],
      };
    }
    if (files.replaced?.length) {
      yield {
        rank: 2, title: `A program replaced ${count(files.replaced.length, 'edited file')}`,
        text: 'The edits are still in the history.',
        items: files.replaced.map(({ path, version, author }) => `${path}: version ${version}, by ${author}. To get it, run: grampus notebook get ${path} --version ${version}`),
        actions: [['Dismiss', { dismiss: files.replaced.map(({ path }) => path) }]],
      };
    }
    for (const { key, text, detail, kind } of notices) {
      const isWarning = kind === 'warning';
      yield { rank: isWarning ? 3 : 7, opens: isWarning, title: text, detail, actions: [['Dismiss', { hide: key }]] };
    }
    if (files.off) yield { rank: 4, title: 'Files of cells are not saved', text: files.off };
    if (files.missing?.length) {
      yield { rank: 4, title: `${count(files.missing.length, 'note')} missing on ${worker}`, items: reasons(files.missing) };
    }
    if (files.kept_count) {
      const more = files.kept_count - files.kept.length;
      yield {
        rank: 5, title: `${count(files.kept_count, 'file')} only on ${worker}`,
        text: 'These files are not saved as notes. They are lost if that machine is.',
        items: [...reasons(files.kept), ...(more > 0 ? [`and ${more} more`] : [])],
      };
    }
    if (download && Date.now() - downloadSince >= DOWNLOAD_AFTER_MS) {
      yield {
        rank: 6, title: `Downloading ${count(download.files, 'file')} (${size(download.size)})`,
        text: 'Cells and commands wait for these files. To stop waiting, interrupt the kernel, or press Ctrl+C in a terminal.',
      };
    }
  }

  // Returns one part for the repositories of all interpreters, or none.
  const commitParts = (statuses) => {
    const found = new Map();
    for (const { files, unpushed } of statuses) {
      for (const [folder, number] of Object.entries(unpushed)) found.set(`${folder || '/'} on ${files.worker}`, number);
    }
    if (!found.size) return [];
    return [{
      rank: 9, title: `${count([...found.values()].reduce((sum, each) => sum + each), 'commit')} not pushed`,
      text: "Git's history is only on the worker until you push it.",
      items: [...found].map(([place, number]) => `${place}: ${count(number, 'commit')}`),
    }];
  };

  const allParts = () => {
    const live = [...sources].filter(([, { status }]) => status);
    if (!live.some(([, { status }]) => status.files.download)) downloadSince = null;
    else downloadSince ??= Date.now();
    // Interpreters on one worker share their copy, and say the same about it.
    const parts = new Map();
    for (const [id, { status, socket }] of live) {
      for (const part of partsOf(status)) {
        const key = JSON.stringify([part.title, part.text, part.items]);
        if (!parts.has(key)) parts.set(key, { ...part, key, ids: [] });
        parts.get(key).ids.push(id);
      }
      if (socket === null) {
        parts.set('away', { rank: 5, title: 'Files: no connection', text: 'An interpreter does not answer, so this page cannot tell whether its files are saved.' });
      }
    }
    const workers = new Set(live.map(([, { status }]) => status.files.worker));
    for (const { worker, only_here } of copies) {
      if (!only_here || workers.has(worker)) continue;
      const text = `An earlier kernel left them on ${worker}. To see their names, run this command on that machine: grampus kernel clean --dry-run`;
      parts.set(worker, { rank: 5, title: `${count(only_here, 'file')} only on ${worker}`, text });
    }
    const found = [...parts.values(), ...commitParts(live.map(([, { status }]) => status))];
    if (isOffline) found.unshift(NO_SERVER);
    if (live.length && !found.some(({ rank }) => [0, 1, 4, 5].includes(rank))) {
      found.push({ rank: 8, title: 'Files saved', text: 'The files that cells and terminals have written are saved as notes in the cluster.' });
    }
    return found.sort((a, b) => a.rank - b.rank);
  };

  const section = ({ title, text, items, detail, actions, ids }) => {
    const made = element('section', element('h3', title));
    if (text) made.append(element('p', text));
    if (items) made.append(element('ul', ...items.map((each) => element('li', each))));
    if (detail) made.append(element('pre', detail));
    for (const [label, message] of actions ?? []) {
      const action = element('button', label);
      action.onclick = () => ids.forEach((id) => sources.get(id)?.socket?.send(JSON.stringify(message)));
      made.append(action);
    }
    return made;
  };

  const setOpen = (isOpen) => {
    details.hidden = !isOpen;
    button.setAttribute('aria-expanded', isOpen);
    const left = Math.min(button.getBoundingClientRect().left, innerWidth - details.offsetWidth - 8);
    details.style.left = `${Math.max(8, left)}px`;
    for (const each of details.querySelectorAll('pre')) each.scrollTop = each.scrollHeight;
  };

  const draw = () => {
    const parts = allParts();
    if (JSON.stringify(parts) === shown) return;
    shown = JSON.stringify(parts);
    button.hidden = !parts.length;
    button.textContent = parts.map(({ title }) => title).join(' · ');
    button.className = parts[0]?.rank <= 5 ? 'warning' : '';
    details.replaceChildren(...parts.map(section));
    const urgent = parts.filter(({ opens }) => opens).map(({ key }) => key);
    setOpen(parts.length > 0 && (!details.hidden || urgent.some((key) => !opened.has(key))));
    opened.clear();
    for (const key of urgent) opened.add(key);
  };

  const refreshBrowser = () => {
    for (const widget of window.jupyterapp.shell.widgets('left')) {
      // The file browser is such a widget, or one of its children.
      for (const each of [widget, ...(widget.widgets ?? [])]) {
        if (each.hasClass('jp-FileBrowser')) each.model?.refresh().catch(() => {});
      }
    }
  };

  // Follows an interpreter until it has ended.
  const follow = async (id) => {
    const source = {};
    sources.set(id, source);
    for (let failures = 0; ; failures++) {
      // While the interpreter does not answer, a notebook server does, with the field `interpreter`.
      const model = await get(`api/kernels/${id}`);
      if (model?.execution_state === 'dead') break;
      if (model?.has_status) {
        const { baseUrl, token } = config();
        const url = new URL(`${baseUrl}api/kernels/${id}/status?${new URLSearchParams({ token })}`, location.href);
        const socket = new WebSocket(url.href.replace(/^http/, 'ws'));
        socket.addEventListener('message', ({ data }) => {
          const before = source.status?.files.changes ?? 0;
          Object.assign(source, { socket, status: JSON.parse(data) });
          if ((source.status.files.changes ?? 0) !== before) refreshBrowser();
          failures = 0;
          draw();
        });
        await new Promise((resolve) => (socket.onclose = source.giveUp = resolve));
        socket.close();
      } else if (failures > 5) source.socket = null;
      await new Promise((resolve) => setTimeout(resolve, INTERVAL_MS * Math.min(1 + failures, 6)));
    }
    source.status = null;
    readCopies();
  };

  // The kernel's connection takes the same way, and has heartbeats.
  const onSilence = ({ detail: { id } }) => {
    const source = sources.get(id);
    if (source) source.socket = null;
    source?.giveUp?.();
  };
  for (const name of ['grampus-silent', 'grampus-lost']) window.addEventListener(name, onSilence);

  const readCopies = async () => {
    copies = (await get('api/copies')) ?? copies;
  };

  const waitForServer = async () => {
    if (isOffline) return;
    isOffline = true;
    while (!(await get('api/sessions'))) await new Promise((resolve) => setTimeout(resolve, RECONNECT_EVERY_MS));
    isOffline = false;
  };

  const look = () => {
    for (const widget of window.jupyterapp.shell.widgets('main')) {
      const kernel = (widget.context?.sessionContext ?? widget.sessionContext)?.session?.kernel;
      const id = kernel?.id ?? window.grampusTerminals.get(widget.content?.session?.name);
      if (id && !sources.has(id)) follow(id);
    }
    draw();
  };

  const begin = () => {
    const bar = document.querySelector('#jp-main-statusbar .jp-StatusBar-Left');
    if (!bar || !window.jupyterapp) return setTimeout(begin, 200);
    button = Object.assign(element('button'), { id: 'grampus-status', hidden: true, title: 'Show details' });
    button.setAttribute('aria-live', 'polite');
    button.onclick = () => setOpen(details.hidden);
    details = Object.assign(element('div'), { id: 'grampus-status-details', hidden: true });
    details.setAttribute('role', 'region');
    details.setAttribute('aria-label', 'Files and notices');
    document.addEventListener('pointerdown', ({ target }) => target === button || details.contains(target) || setOpen(false), true);
    document.addEventListener('keydown', ({ key }) => key === 'Escape' && setOpen(false), true);
    document.head.append(element('style', STYLE));
    bar.append(button);
    document.body.append(details);
    // On this signal JupyterLab covers the page with a dialog, although cells and terminals still work.
    window.jupyterapp.serviceManager.connectionFailure.emit = waitForServer;
    setInterval(look, INTERVAL_MS);
    setInterval(() => document.hidden || readCopies(), COPIES_EVERY_MS);
    readCopies();
  };
  begin();
})();
