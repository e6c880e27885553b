// Prints the keys below a prefix, and again after each write: node config.mjs app/

import {setTimeout as sleep} from 'node:timers/promises';
import {nextNode, refused, request} from './konsul.mjs';

const get = (path, query, options) => request('GET', `${path}?${new URLSearchParams(query)}`, options);

// load returns the keys at one index, by default the newest, and that index.
async function load(prefix, at) {
  const config = new Map(), query = {prefix, values: true};
  for (;;) {
    const response = await get('/kv', at ? {...query, at} : query);
    at ??= Number(response.headers.get('X-Konsul-Index')); // further pages show the same state
    const page = await response.json();
    for (const {key, value, encoding} of page.entries) {
      config.set(key, encoding === 'base64' ? Buffer.from(value, 'base64') : value);
    }
    if (!page.next) return [config, at];
    query.after = page.next;
  }
}

// watch yields the fields of each server-sent event after the index, until the stream ends.
async function* watch(prefix, from) {
  const abort = new AbortController();
  const silence = setTimeout(() => abort.abort(new Error('the watch is silent')), 5000);
  try {
    const response = await get('/watch', {prefix, from}, {signal: abort.signal});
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
    clearTimeout(silence); // leaving the loop has closed the stream
  }
}

// follow yields the keys below the prefix as a Map: first the present ones, then after each write.
async function* follow(prefix) {
  let config, index; // every write up to this index was yielded
  for (;;) {
    try {
      if (index === undefined) {
        [config, index] = await load(prefix);
        yield config;
      }
      for await (const {id, event, data} of watch(prefix, index)) {
        if (event === 'error') {
          throw refused(['compacted', 'reset'].includes(JSON.parse(data).code) ? 410 : 503, data);
        }
        if (Number(id) > index) {
          // One write may have many events: read its result.
          if (event) yield (await load(prefix, Number(id)))[0];
          index = Number(id);
        }
      }
      throw new Error('the watch has ended');
    } catch (error) {
      // The history does not have the index: start from the present.
      if (error.status === 400 || error.status === 410) index = undefined;
      nextNode(error);
      await sleep(1000);
    }
  }
}

for await (const config of follow(process.argv[2])) {
  console.log(JSON.stringify(Object.fromEntries(config)));
}
