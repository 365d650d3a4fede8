// Package media validates a generated video: it decodes every frame, reads its properties and detects blank output.
// It also creates the thumbnail, the spritesheet and the samples for moderation. It knows nothing of tenants, and
// leaves the decision about the video to its caller.
package media
