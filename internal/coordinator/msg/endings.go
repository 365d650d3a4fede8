package msg

import "github.com/gangd/gangd/internal/gang"

// Subscribers replaces the list of tenants that get a webhook event when one of their gangs ends.
type Subscribers struct{ Tenants []string }

// EndingRecorded signals that a gang or array has ended, and needs a webhook event.
type EndingRecorded struct{}

// EndingsAnnounced reports that the webhook events of these gangs and arrays are durable.
type EndingsAnnounced struct{ IDs []gang.ID }

func (Subscribers) input()      {}
func (EndingsAnnounced) input() {}
func (EndingRecorded) action()  {}
