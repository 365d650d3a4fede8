// What is asked of the server, and for how long the page insists.

import { token } from "./token.js";

const answerMillis = 30_000;
const uploadMillis = 120_000;
const silenceMillis = 45_000; // the server pings streams each 15 s
const longestPauseMillis = 30_000;
const maxClockErrorMillis = 3_000; // the Date header has whole seconds, and takes time to arrive
const maxEventLength = 1 << 20;

/** Refusal is why there is no good answer, in words for people. */
export class Refusal extends Error {
  constructor(message, { status = 0, param = "", waitMillis = 0, final = false } = {}) {
    super(message);
    Object.assign(this, { status, param, waitMillis });
    /** The same request may be granted soon. A limit is no such matter, unless the server says when to come back. */
    this.passing = !final && (status === 429 ? waitMillis > 0 : [0, 408, 409, 502, 503, 504].includes(status));
  }
}

async function refusal(answer) {
  const said = (await answer.json().catch(() => null))?.error;
  const words = typeof said?.message === "string" && said.message;
  return new Refusal(words || `The request failed with status ${answer.status}.`, {
    status: answer.status,
    param: said?.param ?? "",
    waitMillis: Number(answer.headers.get("Retry-After")) * 1000 || 0,
    final: answer.headers.get("x-should-retry") === "false",
  });
}

let tokenRefused = () => {};

/** onTokenRefused sets the handler for a 401. The request fails, and is never repeated with another token. */
export function onTokenRefused(handler) {
  tokenRefused = handler;
}

let skewMillis = 0;

/** serverNow is the time by the server's clock, so that a wrong local clock does not distort a countdown. */
export const serverNow = () => Date.now() + skewMillis;

function adjustClock(answer) {
  const error = Date.parse(answer.headers.get("Date")) - serverNow();
  if (Math.abs(error) > maxClockErrorMillis) {
    skewMillis += error;
  }
}

async function reach(path, { headers = {}, millis = answerMillis, signal, ...request }) {
  const limits = [token.signal, signal, millis && AbortSignal.timeout(millis)].filter(Boolean);
  const answer = await fetch(path, {
    ...request,
    headers: token.get() ? { ...headers, Authorization: `Bearer ${token.get()}` } : headers,
    signal: AbortSignal.any(limits),
    cache: "no-store",
  }).catch(() => {
    token.signal.throwIfAborted();
    signal?.throwIfAborted();
    throw new Refusal("The server is not responding.");
  });
  if (answer.ok) {
    adjustClock(answer);
    return answer;
  }
  if (answer.status === 401) {
    tokenRefused();
  }
  throw await refusal(answer);
}

/**
 * ask makes one request and returns the object that is answered. The body is an object, or a FormData with a file.
 * @param {string} method @param {string} path @param {{body?: object, key?: string, signal?: AbortSignal}} options
 */
export async function ask(method, path, { body, key, signal } = {}) {
  const headers = key ? { "Idempotency-Key": key } : {};
  const upload = body instanceof FormData;
  if (body && !upload) {
    headers["Content-Type"] = "application/json";
    body = JSON.stringify(body);
  }
  const answer = await reach(path, { method, headers, body, signal, millis: upload ? uploadMillis : answerMillis });
  return answer.json().catch(() => {
    signal?.throwIfAborted();
    throw new Refusal("The response was interrupted.");
  });
}

/** download returns a file as a Blob. A large file may take long, so there is no time limit. */
export async function download(path) {
  const answer = await reach(path, { millis: 0 });
  return answer.blob().catch(() => {
    throw new Refusal("The download was interrupted.");
  });
}

/** events yields those of a stream as {id, data}, from the one after `last`. It ends with the stream, and fails in long silence. */
export async function* events(path, { last, signal }) {
  const stop = new AbortController();
  let timer;
  const heard = () => {
    clearTimeout(timer);
    timer = setTimeout(() => stop.abort(), silenceMillis);
  };
  heard();
  try {
    const answer = await reach(path, {
      headers: last ? { "Last-Event-ID": last } : {},
      signal: AbortSignal.any([signal, stop.signal]),
      millis: 0,
    });
    const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
    for (let text = ""; ;) {
      const { value, done } = await reader.read();
      if (done) {
        return;
      }
      heard();
      const blocks = (text + value).replaceAll("\r\n", "\n").split("\n\n");
      text = blocks.pop();
      if (text.length > maxEventLength) {
        throw new Refusal("A server event exceeded the size limit.");
      }
      yield* blocks.map(event).filter((e) => e.data);
    }
  } finally {
    clearTimeout(timer);
    stop.abort(); // who reads no further frees the connection
  }
}

function event(block) {
  const fields = { id: "", data: "" };
  for (const line of block.split("\n")) {
    const [, name, value] = line.match(/^(\w+): ?(.*)$/) ?? [];
    if (name in fields) {
      fields[name] += value;
    }
  }
  return fields;
}

/** pauseMillis grows with each failure in a row, and differs from page to page. */
export function pauseMillis(failures) {
  return Math.min(1000 * 2 ** failures, longestPauseMillis) * (0.75 + Math.random() / 4);
}

const bell = new EventTarget();

/** hurry ends all pauses: there is reason to think that the server is back. */
export const hurry = () => bell.dispatchEvent(new Event("ring"));
addEventListener("online", hurry);

export function pause(millis, signal) {
  return new Promise((resolve) => {
    const over = new AbortController();
    const end = () => { clearTimeout(timer); over.abort(); resolve(); };
    const timer = setTimeout(end, millis);
    bell.addEventListener("ring", end, { signal: over.signal });
    signal?.addEventListener("abort", end, { signal: over.signal });
  });
}

/**
 * insist repeats what fails for a reason that passes, up to `tries` times, and tells `waiting` of each refusal and pause.
 * Where the server wants to be left alone for longer than a person waits, its refusal stands.
 */
export async function insist(attempt, { waiting, signal, tries }) {
  for (let failures = 0; ; failures++) {
    try {
      return await attempt();
    } catch (err) {
      if (!err.passing || failures + 1 >= tries || err.waitMillis > longestPauseMillis) {
        throw err;
      }
      const millis = Math.max(err.waitMillis, pauseMillis(failures));
      waiting(err, millis);
      await pause(millis, signal);
      signal?.throwIfAborted();
    }
  }
}
