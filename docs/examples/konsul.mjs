// Requests to a Konsul cluster, for config.mjs and leader.mjs.

const nodes = (process.env.KONSUL_HTTP_ADDR ?? '127.0.0.1:8500').split(',');

// request sends a request to the present node. The error for a refusal has its status.
export async function request(method, path, {body, headers = {}, signal = AbortSignal.timeout(5000)} = {}) {
  const base = nodes[0].includes('://') ? nodes[0] : `http://${nodes[0]}`;
  const token = process.env.KONSUL_TOKEN;
  if (token) headers = {...headers, Authorization: `Bearer ${token}`};
  const response = await fetch(base.replace(/\/$/, '') + path, {method, headers, body, signal});
  if (response.ok) return response;
  const text = await response.text();
  throw Object.assign(new Error(`${response.status} ${text.trim()}`), {status: response.status});
}

export function nextNode(error) {
  console.error(`${nodes[0]}: ${error.cause ?? error.message}; trying the next node`);
  nodes.push(nodes.shift());
}
