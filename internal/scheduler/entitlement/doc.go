// Package entitlement compares the GPUs that tiers, tenants and organizations hold with what they are entitled to
// under a guarantee, a min_share, the flood limit or fair share. Each rule has its own file.
//
// Its terms, in addition to those of package scheduler:
//   - Credit is GPU time that a tier earns while it waits below its min_share. It pays for gangs wider than the share.
//   - A flood is a lasting backlog in higher tiers, which shuts a lower tier out.
//   - A slice is the protected run time of a gang that starts ahead of higher tiers.
//   - A surcharge is the extra GPUs that a member counts as, if it uses more than its GPUs' part of a node's CPU or memory.
package entitlement
