// Requests to a Konsul cluster, for config.mjs and leader.mjs.

const nodes = (process.env.KONSUL_HTTP_ADDR ?? '127.0.0.1:8500').split(',');

// request sends a request to the present node. The error for a refusal has its status.
export async function request(method, path, {body, signal = AbortSignal.timeout(5000)} = {}) {
  const base = nodes[0].includes('://') ? nodes[0] : `http://${nodes[0]}`;
  const token = process.env.KONSUL_TOKEN;
  const headers = token ? {Authorization: `Bearer ${token}`} : {};
  const response = await fetch(base + path, {method, headers, body, signal});
  if (!response.ok) throw refused(response.status, await response.text());
  return response;
}

export function refused(status, text) {
  return Object.assign(new Error(`${status} ${text.trim()}`), {status});
}

export function nextNode(error) {
  console.error(`${nodes[0]}: ${error.cause ?? error.message}; trying the next node`);
  nodes.push(nodes.shift());
}
