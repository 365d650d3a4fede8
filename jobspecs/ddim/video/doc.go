// Package video converts the sampler's frames to playable files. It scales and tone-maps them, and encodes an MP4 if
// ffmpeg is on the PATH, or else an animated GIF. The same frames give the same bytes.
package video
