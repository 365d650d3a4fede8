// Package entitlement measures what tiers, tenants and organizations hold against what they are owed: a guarantee,
// a min_share, relief from a flood, or a fair share. Each rule has its own file.
package entitlement
