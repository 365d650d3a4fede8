// The list of videos, and how the page follows those that are not done.

import { Card } from "./card.js";
import { connection } from "./connection.js";
import { ask, events, hurry, pause, pauseMillis } from "./server.js";
import { show } from "./submission.js";
import { sentence } from "./words.js";

const pageSize = 20;
const maxPageSize = 100;
const maxStreams = 4; // a browser has six connections for a server on HTTP/1.1
const maxSingleLooks = 4; // for each round, and each reason to look
const liveMillis = 3_000;
const idleMillis = 10_000;
const tickMillis = 1_000;
const streamAgainMillis = 10_000;

const list = document.getElementById("videos");
const more = document.getElementById("more");
const notice = document.getElementById("notice");
const empty = document.getElementById("empty");
const news = document.getElementById("news");

const cards = new Map(); // by ID, in any order; the list has theirs
const gone = new Set(); // a late answer does not bring them back
const streams = new Map(); // what ends each, by the ID of its video
let failures = 0;
let submitted = 0;
let begun = false;

const page = {
  showsTenants: false,

  /** edit and rejected are the composer's, which follow sets. */
  edit() {},
  rejected() {},

  say(text) { news.textContent = text; },

  /** notify shows a text above the list, until it is dismissed. */
  notify(text) {
    notice.querySelector("span").textContent = text;
    notice.hidden = false;
  },

  /** made shows a new video. */
  made(video) {
    submitted++;
    const card = add(video, null);
    page.say(`Submitted: ${video.prompt.slice(0, 80)}`);
    card.element.scrollIntoView({ block: "nearest" });
    hurry();
  },

  /** gone takes away the card of a video that is no more. */
  gone(card) {
    const next = card.element.nextElementSibling ?? card.element.previousElementSibling ?? document.getElementById("prompt");
    if (card.element.contains(document.activeElement)) {
      next.focus();
    }
    gone.add(card.video.id);
    cards.delete(card.video.id);
    streams.get(card.video.id)?.abort();
    card.element.remove();
    if (cards.size === 0) {
      hurry(); // there may be earlier ones
    }
  },
};

export const { made } = page;

/** add puts a card after another one, or first. */
function add(video, after) {
  let card = cards.get(video.id);
  if (!card) {
    card = new Card(video, page);
    cards.set(video.id, card);
    after ? after.element.after(card.element) : list.prepend(card.element);
    empty.hidden = true;
  }
  return card;
}

/** follow keeps the list true for as long as the page is open. `showsTenants` is for a token that sees those of all tenants. */
export async function follow({ showsTenants, edit, rejected }) {
  Object.assign(page, { showsTenants, edit, rejected });
  notice.querySelector("button").addEventListener("click", () => { notice.hidden = true; });
  addEventListener("focus", hurry); // the user may have changed the videos in another window
  more.querySelector("button").addEventListener("click", showEarlier);
  document.addEventListener("visibilitychange", () => {
    // Pages in the background would take the connections of the one that is looked at.
    document.hidden ? streams.forEach((stream) => stream.abort()) : hurry();
  });
  setInterval(() => document.hidden || live().forEach((card) => card.tick()), tickMillis);
  for (;;) {
    let millis = idleMillis;
    if (!document.hidden) {
      try {
        await look();
        reached();
        millis = live().length > 0 ? liveMillis : idleMillis;
      } catch (err) {
        millis = Math.max(err.waitMillis ?? 0, pauseMillis(failures++));
        connection.failed(err, millis);
      }
    }
    await pause(millis);
  }
}

function reached() {
  connection.restored();
  if (failures > 0) {
    failures = 0;
    hurry();
  }
}

const live = () => [...cards.values()].filter((card) => !card.ended);

/** look asks for the newest videos, as far down as one is live that has no stream. It then asks for some of the others singly. */
async function look() {
  const due = live().filter((card) => !streams.has(card.video.id));
  const order = [...list.children];
  const depth = Math.max(0, ...due.map((card) => order.indexOf(card.element) + 1));
  const limit = Math.min(Math.max(depth, pageSize), maxPageSize);
  const before = submitted;
  const found = await ask("GET", `/v1/videos?limit=${limit}&order=desc`);
  if (submitted !== before) {
    return look(); // the answer may be older than what was submitted meanwhile
  }
  take(found);

  const listed = new Set(found.data.map((video) => video.id));
  const unlisted = [...cards.values()].filter((card) => !listed.has(card.video.id)).sort((a, b) => a.seenAt - b.seenAt);
  const oldest = found.has_more ? found.data.at(-1)?.created_at : 0;
  const missing = unlisted.filter((card) => card.video.created_at >= oldest); // probably deleted, which only a 404 confirms
  const older = unlisted.filter((card) => !missing.includes(card));
  const olderLive = older.filter((card) => due.includes(card));
  const olderEnded = older.filter((card) => card.ended && isInView(card));
  for (const card of [missing, olderLive, olderEnded].flatMap((kind) => kind.slice(0, maxSingleLooks))) {
    await card.refresh(); // one at a time, which leaves a connection free for the heartbeat
  }
  openStreams();
}

function isInView(card) {
  const { top, bottom } = card.element.getBoundingClientRect();
  return bottom > 0 && top < innerHeight;
}

/** take brings the list in line with the newest videos. */
function take({ data, has_more }) {
  const videos = data.filter((video) => !gone.has(video.id));
  const lastKnown = videos.findLastIndex((video) => cards.has(video.id));
  if (lastKnown < 0) {
    // So many are new that there is a gap: the list begins anew.
    cards.forEach((card) => streams.get(card.video.id)?.abort());
    cards.clear();
    list.replaceChildren();
  }
  const whole = lastKnown < 0 || !begun;
  if (whole) {
    begun = true;
    more.hidden = !has_more;
  }
  join(whole ? videos : videos.slice(0, lastKnown + 1), null);
}

/** join adds what is new of a part of the server's list behind a card, and updates the rest. */
function join(videos, after) {
  for (const video of videos) {
    const known = cards.get(video.id);
    if (known && !streams.has(video.id)) {
      known.update(video);
    }
    after = known ?? add(video, after);
  }
  empty.hidden = cards.size > 0;
}

async function showEarlier({ target: button }) {
  const last = cards.get(list.lastElementChild?.dataset.id);
  if (!last) {
    hurry();
    return;
  }
  const trouble = more.querySelector(".error");
  button.disabled = true;
  show(trouble, "");
  try {
    const found = await ask("GET", `/v1/videos?limit=${pageSize}&order=desc&after=${last.video.id}`);
    join(found.data, last);
    more.hidden = !found.has_more;
    last.element.nextElementSibling?.focus({ preventScroll: true });
  } catch (err) {
    show(trouble, sentence(err.message));
  } finally {
    button.disabled = false;
  }
}

/** A video behind others in the queue gets no stream: it would hold a connection for minutes, and the list has its position. */
const isBehindOthers = (card) => card.video.queue_position > 1;

/** openStreams follows some live videos closely: first those that run. */
function openStreams() {
  live().filter(isBehindOthers).forEach((card) => streams.get(card.video.id)?.abort());
  const running = (card) => Number(card.video.status === "in_progress");
  const free = live().filter((card) => !streams.has(card.video.id) && !isBehindOthers(card) && !(card.streamAfter > Date.now()));
  free.sort((a, b) => running(b) - running(a));
  free.slice(0, Math.max(0, maxStreams - streams.size)).forEach(stream);
}

/** stream follows one video to its end. Where it breaks off, looking at the list goes on with it. */
async function stream(card) {
  const stop = new AbortController();
  streams.set(card.video.id, stop);
  try {
    for await (const { id, data } of events(`/v1/videos/${card.video.id}/events`, { last: card.lastEvent, signal: stop.signal })) {
      card.lastEvent = id || card.lastEvent;
      card.update(JSON.parse(data));
    }
  } catch {
    // Refused or broken off: the list tells more.
  }
  streams.delete(card.video.id);
  if (!stop.signal.aborted) {
    card.streamAfter = Date.now() + streamAgainMillis;
    hurry();
  }
}
