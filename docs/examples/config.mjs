// Prints the keys below a prefix, and again after each write: node config.mjs app/

import {setTimeout as sleep} from 'node:timers/promises';
import {nextNode, request} from './konsul.mjs';

const valueOf = ({value, encoding}) => encoding === 'base64' ? Buffer.from(value, 'base64') : value;

// events yields the fields of each server-sent event of one connection.
async function* events(prefix, lastID) {
  const abort = new AbortController();
  const silence = setTimeout(() => abort.abort(new Error('the watch is silent')), 5000);
  try {
    const path = `/watch?state=true&prefix=${encodeURIComponent(prefix)}`;
    const response = await request('GET', path, {headers: {'Last-Event-ID': lastID}, signal: abort.signal});
    let rest = '';
    for await (const text of response.body.pipeThrough(new TextDecoderStream())) {
      silence.refresh();
      const blocks = (rest + text).split('\n\n');
      rest = blocks.pop();
      for (const block of blocks) {
        yield Object.fromEntries(block.split('\n').map(line => line.split(/: (.*)/s)));
      }
    }
  } finally {
    clearTimeout(silence);
    abort.abort();
  }
}

// follow yields the keys below the prefix as a Map: first the present ones, then after each write.
async function* follow(prefix) {
  const keys = new Map();
  let lastID = '';
  for (;;) {
    try {
      for await (const {id, event, data: text} of events(prefix, lastID)) {
        const data = JSON.parse(text ?? '{}');
        if (event === 'reset') keys.clear();
        if (event === 'put') keys.set(data.key, valueOf(data));
        if (event === 'delete') keys.delete(data.key);
        lastID = id ?? lastID;
        if (data.last) yield new Map(keys); // before this event, keys may have half a transaction
      }
      throw new Error('the watch has ended');
    } catch (error) {
      nextNode(error);
      await sleep(1000);
    }
  }
}

for await (const config of follow(process.argv[2])) {
  console.log(JSON.stringify(Object.fromEntries(config)));
}
