// Sends forms without leaving the page, so that no failure loses input, and refreshes live pages.

const newID = () => crypto.getRandomValues(new Uint32Array(4)).join('-');
let pageID = newID();
const flash = document.getElementById('flash');
let unsaved = false;

// parse reads HTML that the node's templates have made.
const parse = html => new DOMParser().parseFromString(html, 'text/html').body;

const element = (tag, properties) => Object.assign(document.createElement(tag), properties);

// show puts a response into its form. A review stays when an error follows, because the next
// attempt must be the same request.
function show(form, ...nodes) {
  form.ariaBusy = null;
  form.querySelector('.result')?.remove();
  const review = nodes.find(node => node.classList?.contains('review'));
  if (review) {
    form.querySelector('.review')?.remove();
    form.insertBefore(review, form.querySelector('.send'));
    review.focus();
    return;
  }
  const result = form.appendChild(element('div', {className: 'result', role: 'alert', tabIndex: -1}));
  result.append(...nodes);
  result.focus();
}

const needsReview = form => form.dataset.review && !form.querySelector('.review');

// backToEditor drops the review with its consents. It puts the cursor on the line of a mistake.
function backToEditor({target: {form}}) {
  if (form.ariaBusy) return;
  const line = Number(form.querySelector('.review').dataset.line);
  for (const response of form.querySelectorAll('.review, .result')) response.remove();
  const text = form.querySelector('textarea');
  if (line) {
    const end = text.value.split('\n', line).join('\n').length;
    text.setSelectionRange(end, end);
  }
  text.focus();
}

document.getElementById('back')?.addEventListener('click', backToEditor);

// fromProxy reports whether a proxy has responded instead of the console.
const fromProxy = response => !response.headers.has('X-Konsul-Console');

// showFailure reports a form to which the console has not responded. refused says that the form has
// certainly not reached the console.
function showFailure(form, cause, advice, refused) {
  const outcome = refused || needsReview(form) ? 'Nothing was saved' : 'The change may or may not have been applied';
  show(form, element('p', {className: 'notice bad', textContent: `${cause}. ${outcome}. Your input is still here: ${advice}.`}));
}

const proxyCauses = {
  413: 'the form is larger than it allows',
  502: 'it got no valid response from a node',
  503: 'it has no available node',
  504: 'the node did not respond in time',
};

function showProxyFailure(form, {status}) {
  const cause = `A proxy in front of Konsul responded with ${status}` + (proxyCauses[status] ? `: ${proxyCauses[status]}` : '');
  if (status === 413) showFailure(form, cause, "raise the proxy's limit, which is client_max_body_size in nginx", true);
  else if (status >= 500) showFailure(form, cause, 'send it again');
  else showFailure(form, cause, 'check the proxy', status >= 400);
}

async function send(form) {
  const slow = 'slow' in form.dataset || form.action.includes('/ui/backups/');
  const body = new URLSearchParams(new FormData(form));
  const url = new URL(needsReview(form) ? form.dataset.review : form.action, document.baseURI);
  // A node does not read the body of a refused form, so the audit log takes the name from the URL.
  const subject = body.get('name') ?? url.searchParams.get('path') ?? url.searchParams.get('id');
  if (subject && !url.searchParams.has('name')) url.searchParams.set('subject', subject.slice(0, 1024));
  const response = await fetch(url, {
    method: 'POST',
    headers: {'X-Konsul-Form': pageID},
    body,
    signal: slow ? null : AbortSignal.timeout(60_000),
  });
  if (fromProxy(response)) return showProxyFailure(form, response);
  const text = await response.text();
  if (response.status === 409) pageID = newID(); // the node would repeat this refusal
  const next = response.headers.get('X-Konsul-Next');
  if (!next) return show(form, ...parse(text).childNodes);
  unsaved = false;
  sessionStorage.setItem('flash', text);
  if ('stay' in form.dataset) location.reload();
  else location.assign(next);
}

// followRestore shows the progress of a restore while its form is busy.
async function followRestore(form) {
  const line = form.appendChild(element('p', {role: 'status'}));
  let activity = 'checking the backup';
  while (form.ariaBusy) {
    line.textContent = `Restoring: ${activity}`;
    await new Promise(resolve => setTimeout(resolve, 500));
    try {
      const response = await fetch('backups/progress', {signal: AbortSignal.timeout(2000)});
      if (response.ok && !fromProxy(response)) activity = await response.text() || activity;
    } catch {
      // The request of the form reports a node that has failed.
    }
  }
  line.remove();
}

addEventListener('submit', async event => {
  const form = event.target;
  if (form.method !== 'post') return;
  event.preventDefault();
  if (form.ariaBusy) return;
  form.ariaBusy = 'true';
  flash.textContent = '';
  if ('restore' in form.dataset) followRestore(form);
  try {
    await send(form);
  } catch {
    showFailure(form, 'The node did not respond', 'send it again when the node is back');
  }
});

// A form that succeeded stays busy, so a page that the browser has kept must be loaded again.
addEventListener('pageshow', event => { if (event.persisted) location.reload(); });

addEventListener('input', event => { unsaved ||= Boolean(event.target.closest('[data-guard]')); });
addEventListener('beforeunload', event => { if (unsaved) event.preventDefault(); });

// labelCells copies the heading of each column to its cells, for the cards of a narrow window.
function labelCells() {
  for (const table of document.querySelectorAll('table')) {
    const [headings, ...rows] = table.rows;
    for (const row of rows) {
      let column = 0;
      for (const cell of row.cells) {
        if (column > 0 && cell.colSpan === 1 && cell.textContent.trim()) cell.dataset.label = headings.cells[column].textContent.trim();
        column += cell.colSpan;
      }
    }
  }
}

let loadedAt = Date.now();
let pointerMovedAt = 0;
addEventListener('pointermove', event => { if (event.target.closest?.('#live')) pointerMovedAt = Date.now(); });

// hold reports, also to the user, whether a refresh would move something that is in use.
function hold(live) {
  const aiming = Date.now() - pointerMovedAt < 1000 || live.querySelector('a:hover, button:hover');
  const inUse = aiming || live.contains(document.activeElement) || !getSelection().isCollapsed;
  document.getElementById('held').textContent = inUse ? '(paused while in use)' : '';
  return inUse;
}

let refreshed = new Date();

// setOutdated says why the page is not current. Without a reason it is current again.
function setOutdated(reason) {
  const notice = document.getElementById('outdated');
  const time = refreshed.toISOString().slice(0, 19).replace('T', ' ');
  const text = reason ? `This page is out of date: it shows the state at ${time} UTC. ${reason}` : '';
  if (notice.textContent !== text) notice.textContent = text; // a screen reader announces each write
  notice.hidden = !reason;
  document.getElementById('live').classList.toggle('outdated', Boolean(reason));
}

async function refresh() {
  const live = document.getElementById('live');
  if (document.hidden || !document.getElementById('refresh').checked || hold(live)) {
    // Figures become wrong with time. A list of past changes does not.
    if (live.querySelector('figure') && new Date() - refreshed > 15_000) setOutdated('Its refresh is paused.');
    return;
  }
  // With the index that the page shows, the node responds with 204 if nothing has changed. The ages
  // on the page still need a refresh once a minute.
  const url = new URL(location.href);
  if (live.dataset.shown && Date.now() - loadedAt < 60_000) url.searchParams.set('shown', live.dataset.shown);
  try {
    const response = await fetch(url, {signal: AbortSignal.timeout(4500)});
    if (fromProxy(response)) {
      loadedAt = 0;
      return setOutdated(`A proxy in front of Konsul responded with ${response.status}.`);
    }
    const page = parse(await response.text());
    if (response.status === 204 || hold(live)) return;
    live.parentNode.replaceChild(page.querySelector('#live'), live); // throws for an error page
    document.querySelector('footer').replaceWith(page.querySelector('footer'));
    loadedAt = Date.now();
    labelCells();
    refreshed = new Date();
    setOutdated();
  } catch {
    loadedAt = 0;
    setOutdated('It could not be refreshed. Reload it, or open another node.');
  }
}

labelCells();
if (document.getElementById('live')) {
  setInterval(refresh, 5000);
  document.addEventListener('visibilitychange', refresh);
}
flash.textContent = sessionStorage.getItem('flash');
sessionStorage.removeItem('flash');
