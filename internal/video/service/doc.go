// Package service is the I/O loop around internal/video's state machine. On the leader,
// it commits the machine's records and then performs its actions. A video's gang goes to
// the coordinator like any other; moderation, the blob store and the receivers of
// webhooks may take as long as they like, and hold up nobody but their own video.
//
// It delivers the webhook events of other gangs too, and therefore also runs on a cluster without videos.
package service
