// Package moderation checks prompts, input images and generated frames against a content policy. It returns verdicts,
// and leaves the decision about the video to its caller.
//
// Start with [Reviewer], which combines three checks: terms and patterns ([Text]), fingerprints of blocked images
// ([Known]), and an external [Classifier].
package moderation
