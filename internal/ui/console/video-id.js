/** @param {string} text */
export const isVideoID = (text) => /^video_[0-9a-v]{26}$/.test(text);

/** Turns a video's ID, or the start of one, into that of its gang, like video.ID.GangID. Other text only becomes lower case, as IDs are. @param {string} text */
export const toGangID = (text) => text.trim().toLowerCase().replace(/^video_([0-9a-v]{0,18})([0-9a-v]{0,8})$/, (_, name, end) => `video-${name}${end && "-"}${end}`);
