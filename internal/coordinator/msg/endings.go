package msg

import "github.com/gangd/gangd/internal/gang"

// Subscribers replaces the list of tenants whose gangs' endings are announced.
type Subscribers struct{ Tenants []string }

// EndingRecorded says that an ending waits to be announced.
type EndingRecorded struct{}

// EndingsAnnounced reports that the webhook events of these gangs and arrays are durable.
type EndingsAnnounced struct{ IDs []gang.ID }

func (Subscribers) input()      {}
func (EndingsAnnounced) input() {}
func (EndingRecorded) action()  {}
