// Package webhook signs events and sends them to the HTTP endpoints of tenants, by the
// Standard Webhooks scheme. What is sent, in which order, and what is kept until it has
// arrived, is its callers' business.
package webhook
