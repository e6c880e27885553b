// Shows the changes of keys as they happen. Names and values only ever become text nodes.

const [rows, state, filter, pause] = ['changes', 'state', 'filter', 'pause'].map(id => document.getElementById(id));
const maxRows = 500;
const maxText = 200;

// The table has the changes up to this index.
let index = rows.dataset.from;
let source, timer;
let paused = false;

const hex = (c, digits) => c.codePointAt(0).toString(16).padStart(digits, '0');

function readable(text, encoding) {
  const start = text.slice(0, maxText);
  const shown = encoding
    ? atob(start).replace(/[^ -~]/g, c => `\\x${hex(c, 2)}`)
    : JSON.stringify(start).slice(1, -1).replaceAll('\\"', '"').replace(/\p{C}/gu, c => `\\u${hex(c, 4)}`);
  return text.length > maxText ? `${shown}…` : shown;
}

function applyFilter(row) {
  row.hidden = !row.textContent.toLowerCase().includes(filter.value.toLowerCase());
}

function add(kind, e) {
  const key = e.key_encoding ? atob(e.key).replace(/./gs, c => `%${hex(c, 2)}`) : encodeURIComponent(e.key);
  const link = Object.assign(document.createElement('a'), {href: `/ui/keys/history?key=${key}`, textContent: readable(e.key, e.key_encoding)});
  const badge = Object.assign(document.createElement('span'), {className: kind === 'put' ? 'badge good' : 'badge bad', textContent: kind});
  const row = rows.insertRow(0);
  for (const part of [e.modify_index, badge, link, readable(e.value ?? '', e.encoding)]) row.insertCell().append(part);
  applyFilter(row);
  rows.rows[maxRows]?.remove();
}

function stop(why) {
  source?.close();
  clearTimeout(timer);
  state.textContent = why;
}

// failure returns the API's error, which an EventSource does not show if the request was refused.
async function failure(event, url) {
  if (event.data) return JSON.parse(event.data);
  const response = await fetch(url, {signal: AbortSignal.timeout(5000)});
  return response.ok ? response.body.cancel() : response.json();
}

async function reconnect(event) {
  stop('The connection is lost. Connecting again.');
  const e = await failure(event, source.url).catch(() => null);
  if (paused || event.target !== source) return;
  if (['compacted', 'reset', 'forbidden', 'unauthenticated', 'bad_request'].includes(e?.code)) {
    stop(`The stream has ended: ${e.error}. Choose Watch to begin again.`);
  } else {
    timer = setTimeout(connect, 1000);
  }
}

function connect() {
  // A write appears as a whole. If the stream ends before its last event, the next one repeats it.
  const pending = [];
  const change = event => {
    pending.push(event);
    if (pending.length > maxRows) pending.shift();
    if (!JSON.parse(event.data).last) return;
    for (const {type, data} of pending.splice(0)) add(type, JSON.parse(data));
    index = event.lastEventId;
  };
  source = new EventSource(`/ui/activity/events?prefix=${rows.dataset.prefix}&from=${index}`);
  source.addEventListener('put', change);
  source.addEventListener('delete', change);
  source.onopen = () => { state.textContent = 'Live. Changes appear below, the newest first.'; };
  source.onerror = reconnect;
}

pause.onclick = () => {
  paused = !paused;
  pause.textContent = paused ? 'Resume' : 'Pause';
  if (paused) stop('Paused. The stream resumes where it stopped.');
  else connect();
};
filter.oninput = () => [...rows.rows].forEach(applyFilter);
connect();
