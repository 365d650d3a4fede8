// Package service runs what internal/video decides: on the agent that leads, beside the scheduler, it
// makes the desk's records durable and then does what follows from them. A video's gang goes to the
// coordinator like any other; moderation, the blob store and the receivers of webhooks may take as
// long as they like, and hold up nobody but their own video.
package service
