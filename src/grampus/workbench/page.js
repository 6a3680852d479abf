// Drops messages of the interpreter that arrive twice, and shows its notices above the status bar.
// After a reconnect, the interpreter repeats all messages that the page has not confirmed. The page
// recognizes those that had arrived by their id. This script runs before all others of the page.
(() => {
  const LIMIT = 20000;
  const seen = new Set();
  const decoder = new TextDecoder();

  // Messages of the protocol v1.kernel.websocket.jupyter.org are binary: the number of offsets, the
  // offsets, the channel, header, parent header, metadata, content, buffers. Numbers have 8 bytes.
  const part = (data, index) => {
    const view = new DataView(data);
    const offset = (i) => Number(view.getBigUint64(8 * (i + 1), true));
    return JSON.parse(decoder.decode(new Uint8Array(data, offset(index), offset(index + 1) - offset(index))));
  };

  const read = (data) => {
    try {
      if (typeof data === 'string') {
        const message = JSON.parse(data);
        return { header: message.header, content: () => message.content };
      }
      return { header: part(data, 1), content: () => part(data, 4) };
    } catch {
      return {}; // This is not a message of a kernel.
    }
  };

  // `action` is the label of a button, and what it calls.
  const show = ({ kind, text }, action) => {
    const shown = document.getElementById('grampus-notice');
    if (text && shown?.firstChild.textContent === text) return;
    shown?.remove();
    if (kind !== 'warning') return;
    const notice = document.createElement('div');
    notice.id = 'grampus-notice';
    notice.setAttribute('role', 'alert');
    notice.textContent = text;
    notice.style.cssText =
      'position:fixed;bottom:24px;left:0;right:0;z-index:900;padding:8px 16px;text-align:center;' +
      'background:#ffd54f;color:#222;font:14px sans-serif';
    if (action) {
      const button = Object.assign(document.createElement('button'), { textContent: action[0], onclick: action[1] });
      button.style.cssText = 'margin-left:12px;font:inherit;cursor:pointer';
      notice.append(button);
    }
    document.body.append(notice);
  };
  window.grampusShow = show;

  // JupyterLab loads some of its scripts only when they are needed. A new release has other files, so that
  // loading fails in a page of the old one.
  const onError = ({ target }) => {
    if (target?.tagName !== 'SCRIPT' || !target.src.includes('/static/lab/')) return;
    const text =
      'A part of this page cannot be loaded, perhaps because JupyterLab was upgraded. Save your notes, and' +
      ' reload the page. Running cells go on.';
    show({ kind: 'warning', text });
  };
  window.addEventListener('error', onError, true);

  const isNew = (event) => {
    const { header, content } = read(event.data);
    if (!header?.msg_id) return true;
    if (header.msg_type === 'grampus_beat') {
      event.target.dispatchEvent(new CustomEvent('grampus-beat', { detail: content() }));
      return false;
    }
    // A notebook and its console are two clients of one kernel, and each needs every message.
    const id = `${/session_id=[^&]*/.exec(event.target.url)} ${header.msg_id}`;
    if (seen.has(id)) {
      window.grampusDropped = (window.grampusDropped || 0) + 1;
      return false;
    }
    seen.add(id);
    if (seen.size > LIMIT) seen.delete(seen.values().next().value);
    if (header.msg_type === 'grampus_steps') {
      window.dispatchEvent(new CustomEvent('grampus-steps', { detail: { url: event.target.url, ...content() } }));
      return false;
    }
    if (header.msg_type !== 'grampus_notice') return true;
    show(content());
    return false;
  };

  window.WebSocket = class extends window.WebSocket {
    set onmessage(call) {
      super.onmessage = call && ((event) => isNew(event) && call.call(this, event));
    }
    get onmessage() {
      return super.onmessage;
    }
  };
})();
