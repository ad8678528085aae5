// Draws the screens that the module describes, and sends it their forms. src/screen.rs and src/form.rs have the types.
// Every text reaches the document as a text node, never as markup.

/**
 * @typedef {{ kind: 'text' | 'note' | 'detail' | 'hash', label?: string, text?: string, hash?: string, words?: string[] }} Line
 * @typedef {{ label: string, hint: string, name: string, text: string, is_message: boolean }} Download
 * @typedef {'file' | 'text' | 'paragraph' | 'secret' | 'checkbox' | { choice: [string, string][] }} Kind
 * @typedef {{ name: string, label: string, hint: string, kind: Kind, fold: string | null }} Field
 * @typedef {{ title: string, lines: Line[], downloads: Download[], fields: Field[], question: string | null,
 *   button: string | null, progress: string, can_go_back: boolean }} Screen
 * @typedef {{ field: string | null, text: string }} Problem
 * @typedef {{ screen?: Screen, problem?: Problem, failed?: true }} Reply
 */

/** One byte more than the module accepts of any file, so that it can refuse a larger one. */
const MOST_BYTES = 2 * 1024 * 1024 + 1;

const NOT_A_FILE =
  'This page works only as a file on your own computer. Do not use a copy that a web site or a request offers you.';
const CANNOT_START =
  'This browser cannot run the page. It may be too old, or a security setting may have turned WebAssembly off. ' +
  'Open the page in a current Chrome, Edge, Firefox or Safari.';
const FAILED =
  'The page has stopped, probably because the browser gave it too little memory. Your passphrase may well be right, ' +
  'and your files are unharmed. Close other tabs and programs, or use another browser, and start again.';

/** How the module writes a time: always in UTC. */
const TIME = /\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ/g;

const stage = part('screen');
const status = part('status');

/** The worker has the holder's key, and ends with the turn. @type {Worker | undefined} */
let worker;
/** Who waits for the worker's replies, which come in order. @type {((reply: Reply) => void)[]} */
let waiting = [];
/** The earlier screens, with the files that the holder chose on them. @type {HTMLElement[]} */
let earlier = [];
/** The label of a message on this screen that the holder has neither saved nor copied. */
let unsaved = '';

/** @param {string} id */
function part(id) {
  return /** @type {HTMLElement} */ (document.getElementById(id));
}

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {NoInfer<Partial<HTMLElementTagNameMap[Tag]>>} properties
 * @param {(Node | string)[]} children
 * @returns {NoInfer<HTMLElementTagNameMap[Tag]>}
 */
function make(tag, properties = {}, ...children) {
  const element = Object.assign(document.createElement(tag), properties);
  element.append(...children);
  return element;
}

/** @param {string} text @param {() => void} onclick */
function button(text, onclick) {
  return make('button', { type: 'button', onclick }, text);
}

/** Writes each time as the holder's own clock shows it. @param {string} text */
function inLocalTime(text) {
  return text.replace(TIME, (time) => {
    const day = /** @type {const} */ ({ day: 'numeric', month: 'long', year: 'numeric' });
    const local = new Date(time).toLocaleString('en-GB', { ...day, hour: '2-digit', minute: '2-digit' });
    return `${local} your time (${time.slice(11, 16)} UTC)`;
  });
}

// The worker.

/** @param {string} [said] */
async function start(said = '') {
  end();
  const source = URL.createObjectURL(new Blob([part('worker').textContent ?? ''], { type: 'text/javascript' }));
  worker = new Worker(source);
  worker.onmessage = ({ data }) => waiting.shift()?.(data);
  worker.onerror = () => waiting.shift()?.({ failed: true });

  const module = Uint8Array.from(atob(part('module').textContent ?? ''), (letter) => letter.charCodeAt(0));
  const { screen } = await call('show', module);
  URL.revokeObjectURL(source);

  if (!screen) return stop(CANNOT_START);
  show(draw(screen, true));
  status.textContent = said;
}

function end() {
  worker?.terminate();
  worker = undefined;
  waiting = [];
  earlier = [];
}

/** @param {unknown} message @param {Uint8Array} [module] @returns {Promise<Reply>} */
function call(message, module) {
  return new Promise((resolve) => {
    if (!worker) return resolve({ failed: true });
    waiting.push(resolve);
    worker.postMessage({ module, message });
  });
}

/** @param {string} reason */
function stop(reason) {
  end();
  const again = reason === FAILED ? [button('Start again', () => start())] : [];
  show(make('div', {}, heading('The page cannot continue'), make('p', { className: 'problem' }, reason), ...again));
}

// The form.

/** @param {HTMLFormElement} form @param {Screen} screen */
async function submit(form, screen) {
  const controls = /** @type {HTMLFieldSetElement} */ (form.firstElementChild);
  const entries = [...new FormData(form)];

  report(form, undefined);
  controls.disabled = true;
  status.replaceChildren(make('progress', { ariaLabel: 'Working' }), ' ', screen.progress);

  const reply = await send(entries);
  if (!reply) return;

  controls.disabled = false;
  status.replaceChildren();
  // The form is kept for the button Back, and must not keep a passphrase or a PIN.
  for (const secret of form.querySelectorAll('input')) if (secret.type === 'password') secret.value = '';

  if (reply.problem) return report(form, reply.problem);
  if (!reply.screen) return stop(FAILED);

  earlier = reply.screen.can_go_back ? [...earlier, form] : [];
  // The last screen needs no key, and the holder may leave it open.
  if (!reply.screen.button) end();
  show(draw(reply.screen, false));
}

/** A holder who cancels meanwhile gets no reply. @param {[string, FormDataEntryValue][]} entries @returns {Promise<Reply | undefined>} */
async function send(entries) {
  const visit = worker;

  /** @type {Record<string, unknown>} */
  const values = {};
  for (const [field, value] of entries) {
    if (typeof value === 'string') {
      values[field] = { text: value };
    } else if (value.name) {
      const bytes = await base64(value).catch(() => undefined);
      // The holder has cancelled meanwhile, and the next turn's worker must not get this passphrase.
      if (worker !== visit) return undefined;

      const text = `${value.name} cannot be read. It may have been moved or changed. Choose it again.`;
      if (bytes === undefined) return { problem: { field, text } };
      values[field] = { file: { name: value.name, bytes } };
      values[`${field} modified`] = { text: timestamp(value.lastModified) };
    }
  }

  return call({ submit: { now: timestamp(Date.now()), values } });
}

/** @param {number} milliseconds */
function timestamp(milliseconds) {
  return `${new Date(milliseconds).toISOString().slice(0, 19)}Z`;
}

/** @param {File} file */
async function base64(file) {
  const bytes = new Uint8Array(await file.slice(0, MOST_BYTES).arrayBuffer());
  return btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(''));
}

/** Shows a problem, and takes the holder to its field. @param {HTMLFormElement} form @param {Problem | undefined} problem */
function report(form, problem) {
  for (const invalid of form.querySelectorAll('[aria-invalid]')) invalid.removeAttribute('aria-invalid');
  form.querySelector('.problem')?.remove();
  if (!problem) return;

  const named = form.elements.namedItem(problem.field ?? '');
  const control = /** @type {HTMLElement | null} */ (named instanceof RadioNodeList ? named[0] : named);
  const text = problem.field && !control && earlier.length ? `${problem.text} Use the button Back.` : problem.text;
  const alert = make('p', { className: 'problem', role: 'alert', tabIndex: -1 }, inLocalTime(text));

  if (control) {
    control.closest('details')?.setAttribute('open', '');
    control.closest('.field')?.append(alert);
    control.setAttribute('aria-invalid', 'true');
  } else {
    form.querySelector('.question, .buttons')?.before(alert);
  }
  (control ?? alert).focus();
}

async function goBack() {
  const form = earlier.pop();
  if (!form) return;
  show(form);
  await call('back');
}

// The screens.

/** @param {HTMLElement} screen */
function show(screen) {
  status.replaceChildren();
  stage.replaceChildren(screen);
  screen.querySelector('h1')?.focus();
}

/** @param {string} title */
function heading(title) {
  return make('h1', { tabIndex: -1 }, title);
}

/** @param {Screen} screen @param {boolean} isFirst */
function draw(screen, isFirst) {
  unsaved = screen.downloads.find(({ is_message }) => is_message)?.label ?? '';
  const parts = [...drawLines(screen.lines), ...screen.downloads.map(drawDownload), ...drawFields(screen.fields)];
  if (screen.question) parts.push(make('p', { className: 'question' }, screen.question));

  const buttons = make('p', { className: 'buttons' });
  if (screen.button) buttons.append(make('button', { className: 'main' }, screen.button));
  if (screen.can_go_back) buttons.append(button('Back', goBack));
  const form = make('form', { autocomplete: 'off' }, make('fieldset', {}, heading(screen.title), ...parts, buttons));

  // This button stays outside the fieldset, which is disabled while the module works.
  if (!screen.button) form.append(drawFinish(form));
  else if (!isFirst)
    form.append(
      button(screen.question ? 'No, cancel' : 'Cancel', () =>
        start('Your key is no longer loaded, and it signed nothing.'),
      ),
    );

  form.onsubmit = (event) => {
    event.preventDefault();
    submit(form, screen);
  };
  return form;
}

/** The page keeps nothing, so it asks before it discards an unsaved message. @param {HTMLFormElement} form */
function drawFinish(form) {
  return button('Finish', () => {
    if (!unsaved || form.querySelector('.problem')) return start('Your key is no longer loaded.');
    const text = `You have not saved or copied ${unsaved}. Do that now, or choose Finish again to discard it.`;
    report(form, { field: null, text });
  });
}

/** @param {Line[]} lines */
function drawLines(lines) {
  const inFront = lines.filter(({ kind }) => kind !== 'detail').map(drawLine);
  if (inFront.length === lines.length) return inFront;

  // A detail belongs to the line before it, so the details repeat the whole matter.
  const summary = make('summary', {}, 'Details, which you need not compare');
  return [...inFront, make('details', {}, summary, ...lines.map(drawLine))];
}

/** @param {Line} line */
function drawLine({ kind, label = '', text = '', hash = '', words = [] }) {
  const name = label.trim() ? [make('b', {}, label.trim()), ' '] : [];
  if (kind !== 'hash') return make('p', { className: `${kind} ${label ? 'entry' : ''}` }, ...name, inLocalTime(text));

  const rows = make('ol', {}, ...words.map((row) => make('li', {}, row)));
  const digits = make('details', {}, make('summary', {}, 'As hex digits'), hash);
  return make('div', { className: 'hash' }, make('p', {}, ...name), rows, digits);
}

/** @param {Download} download */
function drawDownload({ label, hint, name, text, is_message }) {
  // With a type of text, some browsers add .txt to the name.
  const href = URL.createObjectURL(new Blob([text], { type: 'application/octet-stream' }));
  const actions = make('p', { className: 'actions' }, make('a', { href, download: name }, `Save ${label}`));
  const box = make('div', { className: 'download' }, actions, make('p', { className: 'hint' }, name));
  if (hint) box.prepend(make('p', {}, hint));
  if (!is_message) return box;

  const area = make('textarea', { readOnly: true, rows: 5, wrap: 'off', ariaLabel: `The text of ${label}` }, text);
  actions.append(button(`Copy ${label}`, () => copy(area)));
  for (const action of actions.children) action.addEventListener('click', markSaved);
  area.oncopy = markSaved;
  box.append(area);
  box.classList.add('message');
  return box;
}

function markSaved() {
  unsaved = '';
  stage.querySelector('.problem')?.remove();
}

/** @param {HTMLTextAreaElement} area */
async function copy(area) {
  area.select();
  try {
    await navigator.clipboard.writeText(area.value);
    status.textContent = 'Copied. Paste it into your message to the operator.';
  } catch {
    status.textContent = 'The text is selected. Copy it with Ctrl+C, or with Command+C on a Mac.';
  }
}

/** @param {Field[]} fields */
function drawFields(fields) {
  /** @type {HTMLElement[]} */
  const drawn = [];
  for (const [at, field] of fields.entries()) {
    const element = drawField(field, `field-${at}`);
    if (!field.fold) drawn.push(element);
    else if (field.fold === fields[at - 1]?.fold) drawn.at(-1)?.append(element);
    else drawn.push(make('details', {}, make('summary', {}, field.fold), element));
  }
  return drawn;
}

/** @param {Field} field @param {string} id */
function drawField({ name, label, hint, kind }, id) {
  if (typeof kind === 'object') {
    const option = (/** @type {[string, string]} */ [value, text]) =>
      make('label', { className: 'option' }, make('input', { type: 'radio', name, value }), text);
    return make('fieldset', { className: 'field' }, make('legend', {}, label), ...kind.choice.map(option));
  }
  if (kind === 'checkbox') {
    const option = make('label', { className: 'option' }, make('input', { type: kind, name }), label);
    return make('div', { className: 'field' }, option);
  }

  // A browser's spell checker may send what is typed to its maker.
  const plain = { id, name, spellcheck: false, autocapitalize: 'off' };
  const control =
    kind === 'paragraph'
      ? make('textarea', { ...plain, rows: 5 })
      : make('input', { ...plain, type: kind === 'secret' ? 'password' : kind });
  const box = make('div', { className: 'field' }, make('label', { htmlFor: id }, label), control);
  if (hint) {
    control.before(make('p', { className: 'hint', id: `${id}-hint` }, hint));
    control.setAttribute('aria-describedby', `${id}-hint`);
  }
  if (kind === 'file') box.append(drawRemove(/** @type {HTMLInputElement} */ (control), label));
  return box;
}

/** A browser's own file field offers no way to choose nothing again. @param {HTMLInputElement} input @param {string} label */
function drawRemove(input, label) {
  const remove = button('Remove this file', () => {
    input.value = '';
    remove.hidden = true;
    input.focus();
  });
  Object.assign(remove, { className: 'remove', hidden: true, ariaLabel: `Remove this file: ${label}` });
  input.onchange = () => (remove.hidden = !input.value);
  return remove;
}

addEventListener('beforeunload', (event) => {
  if (unsaved) event.preventDefault();
});

// A web server could send different code on each visit, and that code would get the holder's key.
if (location.protocol === 'file:') start();
else stop(NOT_A_FILE);
