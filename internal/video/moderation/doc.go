// Package moderation says what a policy has against a video: against the text and the image that
// it is asked for with, and against its frames. What becomes of the video is its callers' business.
package moderation
