// The dialog "Kernel Settings…", and the question before a notebook gets the secrets or GPUs that it asks for.
// They are in the notebook's metadata; its kernel's name says the group, and whether it has GPUs. Text of
// users never becomes markup.
(() => {
  const FIELD = 'grampus_interpreter';
  const GROUP_MARK = '--';
  const GPU_MARK = '--_gpu';
  const ALLOWED = 'grampus-allowed-secrets';
  const MAX_ALLOWED = 500;
  const KINDS = ['secrets', 'connections'];
  const ENGINES = { spark: 'Spark', ray: 'Ray', dask: 'Dask' };
  const STYLE = `
    .grampus-dialog { width: min(520px, 90vw); padding: 20px 24px; box-sizing: border-box; overflow-wrap: anywhere;
      background: var(--jp-layout-color1); color: var(--jp-ui-font-color1); box-shadow: var(--jp-elevation-z20);
      border: 1px solid var(--jp-border-color1); font: var(--jp-ui-font-size1)/1.5 var(--jp-ui-font-family); }
    .grampus-dialog:focus { outline: none; }
    .grampus-dialog::backdrop { background: var(--jp-dialog-background); }
    .grampus-dialog h2 { margin: 0 0 12px; font-size: var(--jp-ui-font-size3); font-weight: 400; }
    .grampus-dialog fieldset { margin: 0 0 14px; padding: 0; border: 0; min-width: 0; }
    .grampus-dialog legend { padding: 0; font-weight: 600; }
    .grampus-dialog label { display: flex; gap: 6px; align-items: center; }
    .grampus-dialog p { margin: 4px 0; }
    .grampus-dialog small { color: var(--jp-ui-font-color2); font-size: inherit; }
    .grampus-dialog code { font-family: var(--jp-code-font-family); font-size: 12px; }
    .grampus-dialog input:not([type=checkbox]) { width: 7em; margin: 2px 0; }
    .grampus-dialog label span { width: 5em; }
    .grampus-dialog select, .grampus-dialog input:not([type=checkbox]), .grampus-dialog button { padding: 5px 12px; font: inherit; color: inherit;
      background: var(--jp-layout-color2); border: 1px solid var(--jp-border-color1); border-radius: 2px; }
    .grampus-dialog button { cursor: pointer; }
    .grampus-dialog button.main { background: var(--jp-brand-color1); color: #fff; border-color: transparent; }
    .grampus-dialog footer { display: flex; flex-direction: row-reverse; gap: 8px; margin-top: 18px; }
    .grampus-dialog footer .apart { margin-right: auto; }`;

  const make = (tag, fields, ...children) => {
    const element = Object.assign(document.createElement(tag), fields);
    element.append(...children);
    return element;
  };
  const quiet = (...children) => make('p', {}, make('small', {}, ...children));

  // Shows a dialog, and returns the value of the button that closed it; "" for Escape.
  const ask = (title, body, buttons) =>
    new Promise((resolve) => {
      // Enter in a field presses the first button of a form, so the main one has to come first.
      const footer = make('footer', {}, ...[...buttons].reverse().map(([text, value, className = '']) => make('button', { value, className, formNoValidate: className !== 'main' }, text)));
      const form = make('form', { method: 'dialog' }, make('h2', {}, title), ...body, footer);
      const dialog = make('dialog', { className: 'grampus-dialog', ariaLabel: title }, form);
      // Otherwise JupyterLab takes keys for its shortcuts.
      dialog.dataset.lmSuppressShortcuts = 'true';
      dialog.onclose = () => {
        dialog.remove();
        resolve(dialog.returnValue);
      };
      document.body.append(dialog);
      dialog.showModal();
      // A key that was meant for a cell must not answer the question.
      dialog.tabIndex = -1;
      dialog.focus();
    });

  const request = async (method, path, ms = 15000) => {
    const { baseUrl, token } = JSON.parse(document.getElementById('jupyter-config-data').textContent);
    const headers = token ? { Authorization: `token ${token}` } : {};
    const answer = await fetch(baseUrl + path, { method, headers, cache: 'no-store', signal: AbortSignal.timeout(ms) });
    const body = await answer.json().catch(() => null);
    if (!answer.ok) throw new Error(body?.message || `the server answered ${answer.status}`);
    return body;
  };

  // Returns what is stored for notes: for each kind, a map from names to remarks.
  const readStored = async () => {
    const { secrets, connections } = await request('GET', 'api/grampus/secrets');
    return {
      secrets: new Map(secrets.map((name) => [name, ''])),
      connections: new Map(connections.map(({ name, kind }) => [name, kind])),
    };
  };

  const byKind = (call) => Object.fromEntries(KINDS.map((kind) => [kind, call(kind)]));
  const describe = (needs) => KINDS.flatMap((kind) => needs[kind].map((name) => `${kind.slice(0, -1)} ${name}`));
  const needsOf = (context) => {
    const found = context.model.getMetadata(FIELD);
    return byKind((kind) => (Array.isArray(found?.[kind]) ? [...new Set(found[kind].map(String))] : []));
  };

  // What this browser has allowed, as pairs of a path and an item, newest last.
  const readAllowed = () => JSON.parse(localStorage.getItem(ALLOWED) ?? '[]');
  const keysOf = (path, needs) => describe(needs).map((item) => `${item} ${path}`);
  const gpuKey = (path, gpu) => `${gpu} GPU ${path}`;
  const allow = (path, needs) => remember(keysOf(path, needs));
  const remember = (keys) => {
    const all = new Set([...readAllowed(), ...keys]);
    localStorage.setItem(ALLOWED, JSON.stringify([...all].slice(-MAX_ALLOWED)));
  };

  const warn = (message) =>
    window.jupyterapp.commands.execute('apputils:notify', { message, type: 'warning', options: { autoClose: false } });

  // Returns the secrets and connections for a new interpreter of a notebook. `start_wait.js` calls this.
  window.grampusNeeds = async (context) => {
    if (!context) return {};
    const asked = needsOf(context);
    if (describe(asked).length === 0) return {};
    // Without an answer all are requested, and the interpreter reports those that are missing.
    const stored = await readStored().catch(() => null);
    const needs = byKind((kind) => asked[kind].filter((name) => stored?.[kind].has(name) ?? true));
    const missing = describe(byKind((kind) => asked[kind].filter((name) => !needs[kind].includes(name))));
    if (missing.length > 0) warn(`Not stored for notebooks: ${missing.join(', ')}. See Kernel > Kernel Settings…`);
    const allowed = readAllowed();
    if (keysOf(context.path, needs).every((key) => allowed.includes(key))) return needs;
    const body = [
      make('p', {}, `${context.path} asks for:`),
      make('ul', {}, ...describe(needs).map((item) => make('li', {}, item))),
      make('p', {}, 'Its cells can read the values and send them anywhere. Allow this only if you trust its code.'),
    ];
    const buttons = [['Start without them', 'no'], ['Allow', 'yes', 'main']];
    if ((await ask('Give secrets to this notebook?', body, buttons)) !== 'yes') return {};
    allow(context.path, needs);
    return needs;
  };

  const resourcesOf = (context) => {
    const { memory, gpu, worker } = context?.model.getMetadata(FIELD) ?? {};
    return { memory: typeof memory === 'string' ? memory : '', gpu: Number(gpu) || 1, worker: typeof worker === 'string' ? worker : '' };
  };

  const clusterOf = (context) => {
    const { engine, nodes, cpu, jars } = context?.model.getMetadata(FIELD) ?? {};
    return engine ? { engine: String(engine), nodes: Number(nodes) || 1, cpu: Number(cpu) || 1, ...withJars(Array.isArray(jars) ? jars.map(String) : []) } : {};
  };
  const withJars = (jars) => (jars.length > 0 ? { jars } : {});
  const clusterKey = (path, { engine, nodes, cpu, jars = [] }) => [engine, nodes, cpu, ...jars, path].join(' ');

  const allowedCluster = async (context) => {
    const cluster = clusterOf(context);
    if (!cluster.engine || readAllowed().includes(clusterKey(context.path, cluster))) return cluster;
    const size = `${cluster.nodes} node${cluster.nodes > 1 ? 's' : ''}`;
    const jars = cluster.jars ? `, with the JARs ${cluster.jars.join(', ')}` : '';
    const text = `${context.path} asks for ${ENGINES[cluster.engine] ?? cluster.engine} on ${size}${jars}. It keeps their CPUs and memory until you shut its kernel down.`;
    const buttons = [['Start without', 'no'], ['Allow', 'yes', 'main']];
    if ((await ask('Give a cluster to this notebook?', [make('p', {}, text)], buttons)) !== 'yes') return {};
    remember([clusterKey(context.path, cluster)]);
    return cluster;
  };

  // Returns the name of the kernel, memory, GPUs, worker and cluster for a new interpreter. `start_wait.js` calls this.
  window.grampusResources = async (context, name) => ({ ...(await allowedResources(context, name)), ...(await allowedCluster(context)) });

  const allowedResources = async (context, name) => {
    const { memory, gpu, worker } = resourcesOf(context);
    if (!name?.endsWith(GPU_MARK)) return { name, memory, worker };
    // If the notebook has another kernel, the user has just chosen this one.
    if (context?.model.defaultKernelName === name && !readAllowed().includes(gpuKey(context.path, gpu))) {
      const text = `${context.path} asks for ${gpu} GPU${gpu > 1 ? 's' : ''}, which nobody else can use until you shut its kernel down.`;
      const buttons = [['Start without', 'no'], ['Allow', 'yes', 'main']];
      if ((await ask('Give GPUs to this notebook?', [make('p', {}, text)], buttons)) !== 'yes') return { name: withoutGpu(name), memory, worker };
    }
    if (context) remember([gpuKey(context.path, gpu)]);
    return { name, memory, gpu, worker };
  };
  const withoutGpu = (name) => (name.endsWith(GPU_MARK) ? name.slice(0, -GPU_MARK.length) : name);

  const resourceChoice = (app, context, current, group) => {
    const asked = resourcesOf(context);
    const pattern = '[0-9]+(\\.[0-9]+)? ?[MGT]i?B?';
    const memory = make('input', { value: asked.memory, placeholder: 'no limit', pattern, title: 'A size such as 16G' });
    const gpu = make('input', { type: 'number', min: 0, max: 64, step: 'any', value: current.endsWith(GPU_MARK) ? asked.gpu : 0 });
    const check = () => {
      const count = Number(gpu.value);
      const isOffered = group.value + GPU_MARK in (app.serviceManager.kernelspecs.specs?.kernelspecs ?? {});
      const isValid = Number.isInteger(count) || (count >= 0.05 && count < 1);
      gpu.setCustomValidity(count && !isOffered ? 'No worker of this group offers GPUs.' : isValid ? '' : 'Enter a whole number, or a share such as 0.25.');
    };
    gpu.oninput = group.onchange = check;
    check();
    const rows = [['Memory', memory], ['GPUs', gpu]].map(([text, input]) => make('label', {}, make('span', {}, text), input));
    const element = make('fieldset', {}, make('legend', {}, 'Resources'), ...rows, quiet('A kernel that uses more memory than this is stopped.'));
    return { element, memory, read: () => ({ ...(memory.value && { memory: memory.value }), ...(Number(gpu.value) && { gpu: Number(gpu.value) }) }) };
  };

  const clusterChoice = (context, memory) => {
    const asked = clusterOf(context);
    const options = Object.entries({ '': 'None', ...ENGINES }).map(([value, text]) => make('option', { value, selected: value === asked.engine }, text));
    const engine = make('select', { ariaLabel: 'Engine' }, ...options);
    const nodes = make('input', { type: 'number', required: true, min: 1, max: 256, value: asked.nodes ?? 2 });
    const cpu = make('input', { type: 'number', required: true, min: 0.1, step: 'any', value: asked.cpu ?? 1 });
    const rows = [['Nodes', nodes], ['CPUs', cpu]].map(([text, input]) => make('label', {}, make('span', {}, text), input));
    const size = make('div', {}, ...rows, quiet('Each node gets these CPUs, and the resources above.'));
    const jars = make('input', { value: asked.jars?.join(', ') ?? '', pattern: '[\\w.:\\/@%+=~*, \\-]*', style: 'flex: 1' });
    const forSpark = make('div', {}, make('label', {}, make('span', {}, 'JARs'), jars), quiet('Maven coordinates, paths or URLs, separated by commas.'));
    const readJars = () => withJars(jars.disabled ? [] : jars.value.split(/[\s,]+/).filter(Boolean));
    engine.onchange = () => {
      forSpark.hidden = jars.disabled = engine.value !== 'spark';
      size.hidden = nodes.disabled = cpu.disabled = !engine.value;
      memory.required = Boolean(engine.value);
      if (engine.value) memory.value ||= '4G';
    };
    engine.onchange();
    const element = make('fieldset', {}, make('legend', {}, 'Cluster'), engine, size, forSpark);
    return { element, read: () => (engine.value ? { engine: engine.value, nodes: Number(nodes.value), cpu: Number(cpu.value), ...readJars() } : {}) };
  };

  const choices = (kind, stored, chosen) => {
    const names = [...new Set([...stored.keys(), ...chosen])].sort();
    const boxes = names.map((value) => make('input', { type: 'checkbox', value, checked: chosen.includes(value) }));
    const rows = names.map((name, at) => make('label', {}, boxes[at], name, make('small', {}, stored.get(name) ?? 'not stored for notes')));
    const command = `grampus ${kind.slice(0, -1)} put NAME${kind === 'connections' ? ' URL' : ''} --for grampus.notes`;
    const title = make('legend', {}, kind[0].toUpperCase() + kind.slice(1));
    const element = make('fieldset', {}, title, ...rows, quiet('To add one: ', make('code', {}, command)));
    return { element, read: () => boxes.filter((box) => box.checked).map((box) => box.value) };
  };

  const groupChoice = (app, current) => {
    const kernel = current.split(GROUP_MARK)[0];
    const known = Object.keys(app.serviceManager.kernelspecs.specs?.kernelspecs ?? {});
    const names = [...new Set([...known.filter((name) => name.split(GROUP_MARK)[0] === kernel).map(withoutGpu), current])];
    const options = names.map((value) => make('option', { value, selected: value === current }, value.slice(kernel.length + GROUP_MARK.length) || 'default'));
    return make('select', { ariaLabel: 'Group of workers' }, ...options);
  };

  const workerChoice = (app, context, group) => {
    const select = make('select', { ariaLabel: 'Worker' });
    const fill = (chosen) => {
      const known = app.serviceManager.kernelspecs.specs?.kernelspecs[group.value]?.metadata?.grampus_workers ?? [];
      const label = (name) => (name ? name + (known.includes(name) ? '' : ' (not available)') : 'The idlest one');
      const names = [...new Set(['', ...known, chosen])];
      select.replaceChildren(...names.map((value) => make('option', { value, selected: value === chosen }, label(value))));
    };
    fill(resourcesOf(context).worker);
    group.addEventListener('change', () => fill(''));
    const id = context.sessionContext.session?.kernel?.id;
    const now = [...app.serviceManager.sessions.running()].find((each) => id && each.kernel?.id === id)?.kernel.interpreter?.worker;
    const element = make('fieldset', {}, make('legend', {}, 'Worker'), select, now ? quiet(`The kernel is running on ${now}.`) : '');
    return { element, read: () => (select.value ? { worker: select.value } : {}) };
  };

  const resetPackages = async (context) => {
    const text =
      'This deletes the packages that were installed for this folder, and its packages.lock. Then the requirements of' +
      ' the folder are installed again, and the kernel restarts. Its variables are lost.';
    if ((await ask('Reset packages?', [make('p', {}, text)], [['Cancel', ''], ['Reset', 'yes', 'main']])) !== 'yes') return;
    const id = context.sessionContext.session?.kernel?.id;
    if (!id) throw new Error('this notebook has no interpreter: run a cell first');
    await request('POST', `api/kernels/${id}/packages/reset`, 1800000);
  };

  const configure = async (app) => {
    const { context } = app.shell.currentWidget;
    const session = context.sessionContext;
    const { kernelspecs, sessions } = app.serviceManager;
    const [stored] = await Promise.all([readStored(), kernelspecs.refreshSpecs(), sessions.refreshRunning()]);
    const asked = needsOf(context);
    const lists = byKind((kind) => choices(kind, stored[kind], asked[kind]));
    const current = session.session?.kernel?.name || context.model.defaultKernelName || 'python3';
    const group = groupChoice(app, withoutGpu(current));
    const resourceFields = resourceChoice(app, context, current, group);
    const cluster = clusterChoice(context, resourceFields.memory);
    const worker = workerChoice(app, context, group);
    const body = [
      make('fieldset', {}, make('legend', {}, 'Group of workers'), group),
      worker.element,
      resourceFields.element,
      cluster.element,
      lists.secrets.element,
      lists.connections.element,
      quiet('Cells read them in ', make('code', {}, 'grampus.context()'), ' and with ', make('code', {}, '%%sql --on NAME'),
        '. Values are masked in outputs, but not in files that a cell writes.'),
      make('p', {}, 'Applying saves the notebook and starts a new interpreter. Your variables are lost.'),
    ];
    const buttons = [['Reset packages…', 'reset', 'apart'], ['Cancel', ''], ['Apply', 'apply', 'main']];
    const answer = await ask(`Kernel settings for ${context.path}`, body, buttons);
    if (answer === 'reset') return resetPackages(context);
    if (answer !== 'apply') return;
    const needs = byKind((kind) => lists[kind].read());
    const resources = { ...resourceFields.read(), ...worker.read(), ...cluster.read() };
    const name = group.value + (resources.gpu ? GPU_MARK : '');
    if (describe(needs).length > 0 || Object.keys(resources).length > 0) context.model.setMetadata(FIELD, { ...needs, ...resources });
    else context.model.deleteMetadata(FIELD);
    const { display_name = name, language } = app.serviceManager.kernelspecs.specs?.kernelspecs[name] ?? {};
    context.model.setMetadata('kernelspec', { name, display_name, language });
    allow(context.path, needs);
    if (resources.gpu) remember([gpuKey(context.path, resources.gpu)]);
    if (resources.engine) remember([clusterKey(context.path, resources)]);
    await context.save();
    await session.changeKernel({ name });
  };

  const begin = () => {
    const app = window.jupyterapp;
    if (!app) return setTimeout(begin, 50);
    document.head.append(make('style', {}, STYLE));
    const { grampusOnlyReads } = JSON.parse(document.getElementById('jupyter-config-data').textContent);
    app.commands.addCommand('grampus:interpreter', {
      label: 'Kernel Settings…',
      caption: 'Choose workers, memory, GPUs, secrets and connections for this notebook',
      isVisible: () => !grampusOnlyReads,
      isEnabled: () => app.shell.currentWidget?.context?.contentsModel?.type === 'notebook',
      execute: () => configure(app).catch((error) => warn(`Kernel settings: ${error.message}`)),
    });
    // JupyterLab asks a button only now and then whether it is enabled.
    app.shell.currentChanged.connect(async (_, { newValue }) => {
      await newValue?.context?.ready;
      for (const id of ['grampus:interpreter', 'grampus:schedule']) app.commands.notifyCommandChanged(id);
    });
  };
  begin();
})();
