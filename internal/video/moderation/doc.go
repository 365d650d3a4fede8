// Package moderation checks prompts, input images and generated frames against a content
// policy. What becomes of the video is its callers' business.
package moderation
