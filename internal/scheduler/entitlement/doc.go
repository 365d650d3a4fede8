// Package entitlement compares the GPUs that tiers, tenants and organizations hold with what they are entitled to
// under a guarantee, a min_share, the flood limit or fair share. Each rule has its own file.
package entitlement
