// A video, above the page of its gang.

import { APIError, get } from "./api.js";
import { h, render } from "./dom.js";
import { dateTime } from "./format.js";
import { gangPage } from "./page-gang.js";
import { toGangID } from "./video-id.js";
import { badge, empty, facts, heading, relative } from "./widgets.js";

/** Returns undefined if the object is missing, or the token may not read it. @template T @param {Promise<T>} response */
const optional = (response) => response.catch((error) => {
  if (error instanceof APIError && [403, 404].includes(error.status)) return undefined;
  throw error;
});

/** Either part can be absent: a video may have no gang, and a viewer may read only the gang. @param {string} id @returns {Page} */
export function videoPage(id) {
  const details = h("div", { class: "stack" });
  const gang = gangPage(toGangID(id));
  /** @type {API.Video | undefined} */
  let video;
  return {
    element: h("div", { class: "stack" }, details, gang.element),
    close: gang.close,
    async update(summary, signal) {
      if (!video?.outcome && summary.role !== "viewer") video = await optional(get(`/v1/videos/${id}`, signal));
      const hasGang = await optional(Promise.resolve(gang.update(summary, signal)).then(() => true));
      gang.element.hidden = !hasGang;
      details.hidden = !video && !!hasGang;
      render(details, video && videoDetails(video, summary), !hasGang && noGang(video));
    },
  };
}

/** @param {API.Video | undefined} video */
function noGang(video) {
  if (!video) return empty("Not found", "This video has no gang. The video does not exist, or your token may not read it.");
  return video.outcome ? empty("No gang", "The video ended before it had one, or its gang is no longer kept.") : empty("No gang yet", video.reason);
}

/** @param {API.Video} video @param {API.Summary} summary */
const videoDetails = (video, { now_ms: now }) => [
  heading([video.id, badge(video.stage)]),
  video.error && h("p", { class: video.stage === "cancelled" ? "notice" : "notice bad" }, h("strong", {}, `${video.error.code}: `), video.error.message),
  video.deadline_at_risk && h("p", { class: "notice warn" }, "The video is not expected to finish before its deadline."),
  video.warnings?.map((warning) => h("p", { class: "notice warn" }, warning.message)),
  facts({
    Cause: video.error?.cause,
    Status: video.stage === "validating" && video.reason,
    Tenant: video.tenant,
    Model: video.version ?? video.model_version,
    "Ignored fields": video.ignored_fields?.join(", "),
    Format: `${video.size}, ${video.seconds} s`,
    Created: dateTime(video.created_at * 1000),
    "Queue position": video.queue_position,
    "Expected start": video.expected_start_at && relative(video.expected_start_at * 1000, now),
    "Expected ready": video.expected_ready_at && relative(video.expected_ready_at * 1000, now),
    Frames: video.frames_classified === false && "not seen by a classifier",
    Deadline: !video.outcome && video.deadline_at && relative(video.deadline_at * 1000, now),
    "Flagged for": video.moderation?.flatMap((verdict) => (verdict.flagged && verdict.categories) || []).join(", "),
  }),
];
