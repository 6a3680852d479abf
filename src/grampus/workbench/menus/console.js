// Joins JupyterLab to the console: a link back, the console's colours, and "Schedule…", which opens a form
// there. The console has another port of the same host, so it leaves its theme and its address in cookies.
(() => {
  const THEME_EVERY_MS = 1000;
  const cookie = (name) => {
    const found = document.cookie.split('; ').find((each) => each.startsWith(`${name}=`));
    return found ? decodeURIComponent(found.slice(name.length + 1)) : '';
  };

  const readConfig = () => JSON.parse(document.getElementById('jupyter-config-data').textContent);

  // JupyterLab follows the colours of the system unless a user has chosen a theme. For this page, the
  // choice in the console is that of the system.
  const DARK = '(prefers-color-scheme: dark)';
  const matchMedia = window.matchMedia.bind(window);
  const system = matchMedia(DARK);
  const isDark = () => ({ night: true, day: false })[cookie('grampus-theme')] ?? system.matches;
  const scheme = Object.assign(new EventTarget(), {
    media: DARK,
    matches: isDark(),
    addListener: (call) => scheme.addEventListener('change', call),
    removeListener: (call) => scheme.removeEventListener('change', call),
  });
  window.matchMedia = (query) => (query === DARK ? scheme : matchMedia(query));
  setInterval(() => {
    if (scheme.matches === isDark()) return;
    scheme.matches = isDark();
    scheme.dispatchEvent(new MediaQueryListEvent('change', { media: DARK, matches: scheme.matches }));
  }, THEME_EVERY_MS);

  // Returns the address of a page of the console. Pages of services can write cookies too, so the cookie
  // counts only if it names this host.
  const consolePage = (route) => {
    const left = URL.canParse(cookie(`grampus-console-${location.port}`)) && new URL(cookie(`grampus-console-${location.port}`));
    if (left && left.hostname === location.hostname && /^https?:$/.test(left.protocol)) {
      return `${left.origin}${left.pathname}#${route}`;
    }
    const servers = readConfig().grampusServers.map((each) => new URL(each));
    const isHere = (each) => each.hostname === location.hostname;
    const server = servers.find((each) => isHere(each) && [2, 9].includes(location.port - each.port)) ?? servers.find(isHere) ?? servers.find((each) => each.hostname !== '127.0.0.1') ?? servers[0];
    return `${location.protocol}//${location.hostname}:${server?.port ?? ''}/#${route}`;
  };

  const schedule = async (app) => {
    const { context } = app.shell.currentWidget;
    // Browsers block a tab that is opened long after the click. So it opens first, and gets its address later.
    const tab = window.open('', '_blank');
    try {
      await context.save();
    } catch {
      return tab?.close(); // JupyterLab shows why.
    }
    const url = consolePage(`/notebooks/schedule?note=${encodeURIComponent(context.path)}`);
    if (!tab) return location.assign(url);
    tab.opener = null;
    tab.location = url;
  };

  const addLink = () => {
    const link = document.createElement('a');
    link.id = 'grampus-console';
    link.textContent = 'Grampus console';
    link.target = '_blank';
    link.rel = 'noopener';
    link.style.cssText =
      'margin-left:auto;padding:0 12px;align-self:center;white-space:nowrap;color:var(--jp-content-link-color);' +
      'font:var(--jp-ui-font-size1) var(--jp-ui-font-family)';
    const update = () => (link.href = consolePage('/notebooks'));
    link.onpointerenter = link.onfocus = update;
    update();
    document.getElementById('jp-top-panel').append(link);
  };

  // JupyterLab offers kernels and new files to everybody.
  const addReadOnlyHint = () => {
    const hint = document.createElement('span');
    hint.textContent = 'Read-only: you need the role author to run cells and save notes';
    hint.style.cssText =
      'margin-left:24px;align-self:center;white-space:nowrap;overflow:hidden;color:var(--jp-ui-font-color2);' +
      'font:var(--jp-ui-font-size1) var(--jp-ui-font-family)';
    document.getElementById('jp-top-panel').append(hint);
  };

  const begin = () => {
    const app = window.jupyterapp;
    if (!app) return setTimeout(begin, 50);
    const { grampusOnlyReads } = readConfig();
    app.commands.addCommand('grampus:schedule', {
      label: 'Schedule…',
      caption: 'Save this notebook, and run it on a schedule',
      isVisible: () => !grampusOnlyReads,
      isEnabled: () => app.shell.currentWidget?.context?.contentsModel?.type === 'notebook',
      execute: () => schedule(app),
    });
    if (grampusOnlyReads) app.restored.then(addReadOnlyHint);
    app.restored.then(addLink);
  };
  begin();
})();
