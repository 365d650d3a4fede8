// Starts downloads that the browser streams to its disk, so that they need none of the page's memory and outlive it.

import { token } from "../token.js";
import { get, messageOf, queryString } from "./api.js";
import { toast } from "./dialog.js";
import { h } from "./dom.js";
import { button } from "./widgets.js";

let frames = 0;

/** Returns the message of an error response that a frame shows. @param {HTMLIFrameElement} frame */
function errorIn(frame) {
  try {
    return JSON.parse(frame.contentDocument?.querySelector("pre")?.textContent ?? "").error.message;
  } catch {
    return "the agent is not responding";
  }
}

/**
 * Posts a form, because a link could carry the token only in its URL. The response goes to a hidden frame, which
 * loads it only if it is an error. Otherwise the browser saves it.
 * @param {string} action
 */
function postDownload(action) {
  frames++;
  const frame = h("iframe", { name: `download-${frames}`, hidden: true });
  const form = h("form", { method: "post", action, target: frame.name, hidden: true }, h("input", { type: "hidden", name: "token", value: token.get() ?? "" }));
  document.body.append(frame, form);
  frame.onload = () => {
    if (frame.contentDocument?.URL === "about:blank") return;
    toast(`Download failed: ${errorIn(frame)}`, "bad");
    frame.remove();
  };
  form.submit();
  form.remove();
  toast("Starting the download…");
}

/** @param {string} label @param {string} path of the download's route @param {Record<string, string>} parameters */
export const downloadButton = (label, path, parameters = {}) => button(label, () => postDownload(path + queryString(parameters)));

/** Downloads a video through a signed link, which is fetched now because links expire. @param {string} id */
export async function downloadVideo(id) {
  try {
    /** @type {API.Video} */
    const video = await get(`/v1/videos/${encodeURIComponent(id)}`, token.signal);
    if (!video.links) throw new Error(`the video has no file; its stage is ${video.stage}`);
    h("a", { href: video.links.video, download: "" }).click();
  } catch (error) {
    toast(`Download failed: ${messageOf(error)}`, "bad");
  }
}
