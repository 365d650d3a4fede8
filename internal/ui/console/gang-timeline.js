import { isFinished, isPending } from "./actions.js";
import { h } from "./dom.js";
import { dateTime, duration } from "./format.js";
import { card, muted } from "./widgets.js";

/** @type {Record<string, string>} */
const colors = { queued: "gpu-other", starting: "series-1", running: "series-0", "earlier attempts": "gpu-free" };

/** Divides a gang's life into consecutive spans. @param {API.Gang} gang @param {number} end */
function spansOf(gang, end) {
  const attempts = [...gang.attempts ?? []];
  if (gang.attempt && gang.times?.decided && !isPending(gang) && attempts.at(-1)?.n !== gang.attempt) {
    attempts.push({ n: gang.attempt, decided: gang.times.decided, started: gang.times.started, ended: end });
  }
  const spans = attempts.flatMap((a, i) => [
    { kind: i === 0 && a.n > 1 ? "earlier attempts" : "queued", from: attempts[i - 1]?.ended ?? gang.accepted, to: a.decided },
    { kind: "starting", from: a.decided, to: a.started ?? a.ended },
    { kind: "running", from: a.started ?? a.ended, to: a.ended },
  ]);
  if (isPending(gang) || !gang.times?.decided) spans.push({ kind: "queued", from: attempts.at(-1)?.ended ?? gang.accepted, to: end });
  return spans.filter((span) => span.to > span.from);
}

/** @param {API.Gang} gang @param {number} now */
export function timeline(gang, now) {
  const end = (isFinished(gang) && gang.times?.ended) || now;
  const share = (/** @type {number} */ millis) => `${Math.min(100, (100 * millis) / Math.max(1, end - gang.accepted))}%`;
  const spans = spansOf(gang, end);
  const saves = (gang.saved ?? []).filter((c) => c.at >= gang.accepted);
  const totals = [...Map.groupBy(spans, (span) => span.kind)].map(([kind, parts]) =>
    h("span", {}, h("i", { class: "swatch", style: `background: var(--${colors[kind]})` }), kind, " ", muted(duration(parts.reduce((sum, p) => sum + p.to - p.from, 0)))));
  return card("Timeline", h("div", { class: "timeline" },
    h("div", { class: "track" },
      spans.map(({ kind, from, to }) => h("i", {
        title: `${kind} for ${duration(to - from)} from ${dateTime(from)}`,
        style: `left: ${share(from - gang.accepted)}; width: ${share(to - from)}; background: var(--${colors[kind]})`,
      })),
      saves.map((c) => h("b", { title: `checkpoint at step ${c.step}`, style: `left: ${share(c.at - gang.accepted)}` }))),
    muted(dateTime(gang.accepted)), muted(isFinished(gang) ? dateTime(end) : "now"),
  ), totals, saves.length > 0 && h("span", {}, "◆ checkpoint"));
}
