// Prints the keys below a prefix, and again after each write: node config.mjs app/

import {setTimeout as sleep} from 'node:timers/promises';
import {nextNode, refused, request} from './konsul.mjs';

const get = (path, query, options) => request('GET', `${path}?${new URLSearchParams(query)}`, options);
const valueOf = ({value, encoding}) => encoding === 'base64' ? Buffer.from(value, 'base64') : value;

// A watch can only continue a list from the same cluster, with the same permissions.
const contextOf = ({headers}) => `${headers.get('X-Konsul-Cluster')} ${headers.get('X-Konsul-Permissions')}`;

// load returns the present keys, their index, and the context in which they were read.
async function load(prefix) {
  const config = new Map(), query = {prefix, values: true};
  let context;
  for (;;) {
    const response = await get('/kv', query);
    query.at ??= response.headers.get('X-Konsul-Index'); // further pages show the same state
    context ??= contextOf(response);
    const page = await response.json();
    for (const entry of page.entries) config.set(entry.key, valueOf(entry));
    if (!page.next) return [config, query.at, context];
    query.after = page.next;
  }
}

// watch yields the fields of each server-sent event after the index, until the stream ends.
async function* watch(prefix, from, context) {
  const abort = new AbortController();
  const silence = setTimeout(() => abort.abort(new Error('the watch is silent')), 5000);
  try {
    const response = await get('/watch', {prefix, from}, {signal: abort.signal});
    if (contextOf(response) !== context) throw refused(410, 'the cluster or the permissions have changed');
    let rest = '';
    for await (const text of response.body.pipeThrough(new TextDecoderStream())) {
      silence.refresh();
      const events = (rest + text).split('\n\n');
      rest = events.pop();
      for (const event of events) {
        yield Object.fromEntries(event.split('\n').map(line => line.split(/: (.*)/s)));
      }
    }
  } finally {
    clearTimeout(silence);
    abort.abort();
  }
}

// follow yields the keys below the prefix as a Map: first the present ones, then after each write.
async function* follow(prefix) {
  let config, context, index; // every write up to this index was yielded
  for (;;) {
    try {
      if (index === undefined) {
        [config, index, context] = await load(prefix);
        yield new Map(config);
      }
      const draft = new Map(config); // may have half a transaction, until its last event
      for await (const {id, event, data: text} of watch(prefix, index, context)) {
        const data = JSON.parse(text ?? '{}');
        if (event === 'error') throw refused(['compacted', 'reset'].includes(data.code) ? 410 : 503, text);
        if (event === 'permissions') throw refused(410, 'the permissions have changed');
        if (event === 'put') draft.set(data.key, valueOf(data));
        if (event === 'delete') draft.delete(data.key);
        if (data.last) {
          config = new Map(draft);
          yield new Map(config);
        }
        index = id ?? index;
      }
      throw new Error('the watch has ended');
    } catch (error) {
      // The watch cannot resume: start from the present.
      if (error.status === 400 || error.status === 410) index = undefined;
      nextNode(error);
      await sleep(1000);
    }
  }
}

for await (const config of follow(process.argv[2])) {
  console.log(JSON.stringify(Object.fromEntries(config)));
}
