// Programs print addresses such as http://localhost:8501, which mean nothing in the user's browser. If the
// kernel or terminal serves such an address, links and frames lead to `ports/KERNEL/PORT/` instead, and the
// gateway sends the browser on. Stored output keeps the original address. `served.py` is the other side.
(() => {
  const WITH_PORT = /^http:\/\/[^/?#]+:\d+([/?#]|$)/;
  const LOOPBACK = ['localhost', '127.0.0.1'];
  const FRAME = /(<iframe\s(?:[^<>]*?\s)?)(src=["']http:\/\/[^/?#"']+:\d)/gi;
  // How long a frame waits for the kernel of a notebook that has just been opened.
  const [KERNEL_TRIES, KERNEL_INTERVAL_MS] = [20, 250];
  const open = window.open.bind(window);

  const allWidgets = () => ['main', 'down'].flatMap((area) => [...window.jupyterapp.shell.widgets(area)]);
  const kernelAt = (node) => kernelOf(allWidgets().find((each) => each.node.contains(node)));
  const kernelOf = (widget) => {
    const kernel = (widget?.context?.sessionContext ?? widget?.sessionContext)?.session?.kernel;
    return kernel?.id ?? window.grampusTerminals.get(widget?.content?.session?.name);
  };

  const mayBeServed = (address) => WITH_PORT.test(address) && URL.canParse(address) && new URL(address).origin !== location.origin;

  const resolve = async (address, own) => {
    if (!mayBeServed(address)) return address;
    const { baseUrl } = window.jupyterapp.serviceManager.serverSettings;
    const { hostname, port, pathname, search, hash } = new URL(address);
    const query = new URLSearchParams({ host: hostname });
    const ask = (id) => window.grampusKernels.get(`${baseUrl}api/kernels/${id}/served/${port}?${query}`);
    // A cell can also show what a terminal serves.
    const ids = [...new Set([own, ...allWidgets().map(kernelOf)])].filter(Boolean);
    const answers = ids.map(ask);
    let kernel;
    for (const [at, id] of ids.entries()) if (!kernel && (await answers[at]).body === true) kernel = id;
    // If it is too busy to answer, the gateway waits for it.
    if (!kernel && own && LOOPBACK.includes(hostname) && !(await answers[0]).status) kernel = own;
    return kernel ? `${baseUrl}ports/${kernel}/${port}${pathname}${search}${hash}` : address;
  };

  // Browsers block a tab that is opened long after the click. So it opens first, and gets its address later.
  const openTab = async (address, kernel) => {
    const tab = open();
    if (!tab) return;
    tab.opener = null;
    tab.location = await resolve(address, kernel);
  };

  const linkAt = ({ target }) => {
    const link = target.closest?.('.jp-RenderedText a, .jp-RenderedHTMLCommon a, .jp-OutputArea a');
    return link && mayBeServed(link.href) ? link : null;
  };

  const onClick = (event) => {
    const link = linkAt(event);
    if (!link || event.button > 1) return;
    event.preventDefault();
    openTab(link.href, kernelAt(link));
  };
  for (const name of ['click', 'auxclick']) document.addEventListener(name, onClick, true);

  // For the browser's "Copy link".
  document.addEventListener('pointerover', async (event) => {
    const link = linkAt(event);
    if (link) link.href = await resolve(link.href, kernelAt(link));
  });

  // A terminal's links aren't elements. It opens an empty tab, and then sets `location.href`.
  window.open = (...options) => {
    const terminal = !options.length && window.event?.target?.closest?.('.jp-Terminal');
    if (!terminal) return open(...options);
    return { location: { set href(address) { openTab(address, kernelAt(terminal)); } } };
  };

  // JupyterLab attaches a cell only when it scrolls into view.
  const waiting = new IntersectionObserver((entries) => {
    for (const { target, isIntersecting } of entries) if (isIntersecting) loadFrame(target);
  });

  const loadFrame = async (frame) => {
    waiting.unobserve(frame);
    for (let tries = 0; tries < KERNEL_TRIES && !kernelAt(frame); tries += 1) {
      await new Promise((done) => setTimeout(done, KERNEL_INTERVAL_MS));
    }
    frame.src = await resolve(frame.dataset.grampusSrc, kernelAt(frame));
  };

  // A frame must not load its original address first: on a single machine, the program would get the
  // browser's cookies, which ignore ports.
  const holdFrames = (renderer) => {
    const render = renderer.render.bind(renderer);
    renderer.render = async (model) => {
      const source = String(model.data[renderer.mimeType]);
      const held = source.replace(FRAME, '$1data-grampus-$2');
      if (held === source) return render(model);
      await render({ trusted: model.trusted, metadata: model.metadata, data: { [renderer.mimeType]: held } });
      for (const frame of renderer.node.querySelectorAll('iframe[data-grampus-src]')) waiting.observe(frame);
    };
    return renderer;
  };

  const begin = () => {
    const factory = window.jupyterapp?.docRegistry.getWidgetFactory('Notebook')?.rendermime.getFactory('text/html');
    if (!factory) return setTimeout(begin, 20);
    const create = factory.createRenderer;
    factory.createRenderer = (options) => holdFrames(create(options));
  };
  begin();
})();
