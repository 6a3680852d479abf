// Uses a Jupyter server with the requests and settings of VS Code's Jupyter extension. Each line of input is a
// command in JSON, and each line of output its result.
const assert = require('node:assert');
const { randomUUID } = require('node:crypto');
const { createInterface } = require('node:readline');
const { KernelManager, KernelSpecManager, ServerConnection, SessionManager } = require('@jupyterlab/services');

console.debug = console.error;
const say = (value) => console.log(JSON.stringify(value ?? null));

const main = async (url) => {
  const baseUrl = url.origin + url.pathname;
  // VS Code would take the target of a redirect for the server's address.
  assert.equal((await fetch(baseUrl, { redirect: 'manual' })).headers.get('location'), null);
  const serverSettings = ServerConnection.makeSettings({
    baseUrl, appUrl: '', wsUrl: baseUrl.replace('http', 'ws'), token: url.searchParams.get('token'), appendToken: true,
    WebSocket: require('ws'),
  });
  const specs = new KernelSpecManager({ serverSettings });
  const kernelManager = new KernelManager({ serverSettings });
  const sessions = new SessionManager({ serverSettings, kernelManager });
  await Promise.all([specs.refreshSpecs(), kernelManager.refreshRunning(), sessions.refreshRunning()]);
  const path = `train-jvsc-${randomUUID()}.ipynb`;
  let session = await sessions.startNew({ path, name: path, type: 'notebook', kernel: { name: specs.specs.default } });
  await session.kernel.info;
  say(session.kernel.id);

  let output;
  const commands = {
    // Resolves at the cell's first output.
    start: (code) => new Promise((resolve) => {
      const parts = [];
      const future = session.kernel.requestExecute({ code }, true, { cellId: 'vscode-notebook-cell:/train.ipynb#W0' });
      future.onIOPub = ({ content }) => {
        const text = content.text ?? content.data?.['text/plain'] ?? content.ename;
        if (text) resolve(void parts.push(text));
      };
      output = future.done.then(() => parts.join(''));
    }),
    finish: () => output,
    run: (code) => commands.start(code).then(commands.finish),
    interrupt: () => session.kernel.interrupt(),
    restart: () => session.kernel.restart(),
    // As after a restart of the editor.
    reopen: async () => {
      session.dispose();
      session = sessions.connectTo({ model: await sessions.findByPath(path) });
    },
    status: () => session.kernel.status,
  };
  for await (const line of createInterface({ input: process.stdin })) {
    const [name, argument] = JSON.parse(line);
    say(await commands[name](argument));
  }
  process.exit();
};
main(new URL(process.argv[2]));
