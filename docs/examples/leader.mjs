// Works only while it is the leader among all that use the key: node leader.mjs jobs/leader

import {hostname} from 'node:os';
import {setTimeout as sleep} from 'node:timers/promises';
import {nextNode, request} from './konsul.mjs';

const TTL = 10_000; // milliseconds
const MARGIN = 2000; // milliseconds; longer than one step of the work

async function call(method, path, text, type) {
  const body = text && new Blob([text], {type});
  return (await request(method, path, {body, signal: AbortSignal.timeout(TTL / 5)})).json();
}

class Election {
  #lease = null; // the fencing token, and the time at which the work must stop

  constructor(key) {
    this.#campaign(encodeURIComponent(key));
  }

  // token returns the fencing token if this process leads for MARGIN more milliseconds, or null.
  token() {
    return this.#lease && performance.now() < this.#lease.deadline ? this.#lease.token : null;
  }

  async #campaign(key) {
    let session = null;
    for (;;) {
      const sent = performance.now(); // the session's TTL starts later than this
      try {
        if (session) {
          await call('PUT', `/sessions/${session}/renew`);
        } else {
          const spec = JSON.stringify({ttl: `${TTL}ms`, lock_delay: `${TTL}ms`});
          session = (await call('POST', '/sessions', spec, 'application/json')).id;
        }
        // The holder may repeat this request, and keeps its token.
        const lock = await call('PUT', `/kv/${key}?acquire=${session}`, hostname(), 'text/plain');
        this.#lease = {token: lock.lock_index, deadline: sent + TTL - MARGIN};
      } catch (error) {
        if (error.status === 404) this.#lease = session = null; // the session has ended
        else if (error.status === 409) this.#lease = null; // the key is held, or in its lock delay
        else nextNode(error); // the lease runs out unless another node responds
      }
      await sleep(Math.max(sent + TTL / 10 - performance.now(), 0));
    }
  }
}

// guardedPut writes a key only while the lock is held with this token, and returns whether it did.
async function guardedPut(lock, token, key, value) {
  const guard = {key: lock, target: 'lock_index', op: '=', value: token};
  const txn = {compare: [guard], then: [{op: 'set', key, value}]};
  return (await call('POST', '/txn', JSON.stringify(txn), 'application/json')).succeeded;
}

const lock = process.argv[2];
const election = new Election(lock);
for (;;) {
  const token = election.token(); // ask before every step
  if (token) {
    const step = `${(Date.now() / 1000).toFixed(3)} working with token ${token}`;
    try {
      if (await guardedPut(lock, token, `${lock}/step`, step)) console.log(step);
    } catch (error) { // the election moves to the next node
      console.error(`the step may not be written: ${error.message}`);
    }
  }
  await sleep(500);
}
