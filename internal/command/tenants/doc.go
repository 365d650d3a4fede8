// Package tenants implements the commands for tenant accounting and access: shares, usage, token and webhooks.
package tenants
