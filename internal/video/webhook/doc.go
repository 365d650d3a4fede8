// Package webhook signs events and sends them to the HTTP endpoints of tenants, following the Standard Webhooks
// specification. It makes single attempts. The caller decides what to send and in which order, and stores events
// until they are delivered.
package webhook
