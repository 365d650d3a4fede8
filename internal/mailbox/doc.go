// Package mailbox connects concurrent requests and subscribers to a single event loop.
package mailbox
